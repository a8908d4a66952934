package metadata

// Claim is a node that has started with a new data directory, and waits because the cluster can't
// retire its old one. Claims are no part of the image.
type Claim struct {
	Node int32 `json:"node"`
	// Why says what keeps the cluster from retiring the old directory.
	Why string `json:"why"`
	// Needed is how many partitions have confirmed no majority without the old directory. It is 0
	// if the node waits for another reason, which giving the directory up would not remove.
	Needed int `json:"needed"`
}

// ClaimsTag is the number of a tagged field of DescribeQuorum. If the request has it, the answer
// has the claims in it, as JSON.
const ClaimsTag = 0x63_6877

// AbandonTag is the number of an empty tagged field of UnregisterBroker. With it the node stays,
// and only its old data directory is given up, for the one that has a Claim.
const AbandonTag = 0x63_6878

// UndecidedTag is the number of a tagged field of DescribeQuorum. If a request has it, an answer
// with an error has in it the changes that the node does not know to be committed, as a list of texts
// in JSON.
const UndecidedTag = 0x63_6863
