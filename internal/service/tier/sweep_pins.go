package tier

import (
	"context"
	"fmt"
	"hash/crc64"
	"maps"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/objstore"
)

// pinIsNeeded reports whether the backup of a pin exists. name is the pin's name in objformat.Pins.
func pinIsNeeded(name string, backups []objformat.Backup) bool {
	id, _, _ := strings.Cut(name, ".")
	return hasBackup(backups, id)
}

// backupsWithoutPin returns the backups that may have lost their pin in a folder: they were
// complete before its pins were listed, they still exist afterwards, and none of the pins is theirs.
func backupsWithoutPin(before []objformat.Backup, pins []string, after []objformat.Backup) []objformat.Backup {
	var without []objformat.Backup
	for _, b := range before {
		hasPin := slices.ContainsFunc(pins, func(name string) bool { return strings.HasPrefix(name, b.ID()+".") })
		if !hasPin && b.State == objformat.Done && hasBackup(after, b.ID()) {
			without = append(without, b)
		}
	}
	return without
}

// sweepPins deletes the pins of deleted backups in a folder, and returns the lists of the others.
// It fails unless this cluster still owns the bucket, and every complete backup has its pin.
func (s *Service) sweepPins(ctx context.Context, f objformat.Folder) ([]objformat.List, error) {
	before := s.BucketState().Backups
	// A backup exists before its pins do, so the backups must be listed after the pins.
	names, err := objstore.Names(ctx, s.store, f.Key(objformat.Pins))
	if err != nil {
		return nil, err
	}
	after, err := s.readState(ctx)
	if err != nil {
		return nil, err
	}

	var lists []objformat.List
	for _, name := range names {
		key := f.Key(objformat.Pins + name)
		if !pinIsNeeded(name, after.Backups) {
			if err := s.store.Delete(ctx, key); err != nil {
				return nil, err
			}
			continue
		}
		saved, err := objformat.Get[objformat.Saved](ctx, s.store, key)
		if err != nil {
			return nil, err
		}
		lists = append(lists, saved.List)
	}
	for _, b := range backupsWithoutPin(before, names, after.Backups) {
		if err := s.checkNeedsNoPin(ctx, b, f); err != nil {
			return nil, err
		}
	}
	return lists, nil
}

// checkNeedsNoPin returns an error if the manifest of a complete backup names a pin in a folder.
func (s *Service) checkNeedsNoPin(ctx context.Context, b objformat.Backup, f objformat.Folder) error {
	folders, err := s.foldersPinnedBy(ctx, b)
	if err != nil {
		return err
	}
	if folders.has(f) {
		return fmt.Errorf("backup %s has lost its object in %s, so no records are deleted there: "+
			"bring it back, or delete the backup", b.Name, f.Key(objformat.Pins))
	}
	return nil
}

// foldersPinnedBy returns the folders in which a complete backup has pins. It reads each manifest once.
func (s *Service) foldersPinnedBy(ctx context.Context, b objformat.Backup) (folderSet, error) {
	s.mu.Lock()
	folders, cached := s.pinnedFolders[b.ID()]
	s.mu.Unlock()
	if cached {
		return folders, nil
	}
	m, err := objformat.Get[objformat.Manifest](ctx, s.store, b.Key(objformat.Done))
	if err != nil {
		return nil, err
	}
	folders = foldersWithPins(m)

	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.pinnedFolders, func(id string, _ folderSet) bool { return !hasBackup(s.BucketState().Backups, id) })
	s.pinnedFolders[b.ID()] = folders
	return folders, nil
}

// folderSet is a set of folders. To stay small, it holds only their hashes, in ascending order.
type folderSet []uint64

func foldersWithPins(m objformat.Manifest) folderSet {
	var set folderSet
	for _, t := range m.Topics {
		for i, pin := range t.Partitions {
			if pin.Name != "" {
				set = append(set, hashFolder(objformat.FolderOf(t.ID, int32(i))))
			}
		}
	}
	slices.Sort(set)
	return set
}

func (set folderSet) has(f objformat.Folder) bool {
	_, found := slices.BinarySearch(set, hashFolder(f))
	return found
}

func hashFolder(f objformat.Folder) uint64 {
	return crc64.Checksum([]byte(f), crc64.MakeTable(crc64.ECMA))
}
