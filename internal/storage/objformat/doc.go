// Package objformat defines and reads the layout of a cluster's data in object storage. It does not
// depend on a running node, so the CLI uses it too. docs/internals/bucket.md gives the rules for
// writing and deleting.
//
//	owner/EPOCH-CLUSTER         the cluster with the highest epoch may write (Owner)
//	owner/run-EPOCH-DIR-NONCE   the process that runs on a data directory (Owner.Runs)
//	owner/copied-EPOCH          two processes have run on one, or its copy, so none may write
//	owner/recovered-EPOCH-FROM  a recovery has replaced the incarnation FROM, which may not write
//	images/NUMBER               the metadata, for a restore without a backup (Manifest)
//	backups/ID.begun            a backup exists while this does (Backup)
//	backups/ID.done-BYTES       its Manifest; ID.failed has the reason in its place
//	backups/ID.kept             no schedule deletes it
//	backups/ID.moment-BYTES     that Manifest is point-in-time consistent
//	backups/ID.lacks-BYTES      the topics that it lacks, because they were deleted meanwhile
//	deleted/TOPIC               a deleted topic, until its objects go (Deleted)
//	topics/TOPIC/PARTITION/     a Folder:
//	  records/FROM-TO-…         batches and their index (Object)
//	  pages/FROM-TO-…           older entries of a List
//	  lists/VERSION             a committed List (Saved)
//	  pins/ID.VERSION-SERIAL    the same for a backup, which may add objects of its own
//
// Every read is checked against a checksum that is kept elsewhere: a list has the CRCs of its pages
// and indexes, and an index has the checksums of its batches.
package objformat
