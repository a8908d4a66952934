// Package activity counts what each client of a node has done in the last minute, in bounded memory.
//
// A client is a user, a client id, an address and a library. Its counts outlive its connections. They are kept for
// intervals of 15 seconds, and the oldest of four intervals is dropped as a whole. Nothing is stored on disk.
//
// An interval has a fixed number of rows. A new client always gets one, at the expense of a client that has done
// little. That client's counts are not lost, but move to a coarser row:
//
//  1. the row for the pattern of its id, such as producer-*, with the same user, address and library;
//  2. if that row is displaced too, the row for its user and address;
//  3. finally, one row for all the rest.
//
// So a heavy client keeps its name, and an application that takes a new id for each message shows as one heavy row.
//
// Beside that, each user has totals since the node's start, for the metrics (users.go).
//
// The package also selects connections by their clients, and remembers who has used an old password (connections.go).
//
// A connection remembers its row, so a request normally takes only that row's lock. Ledger.mu is taken before row.mu.
package activity
