package schema

import (
	"cmp"
	"maps"
	"sync/atomic"

	"github.com/bufbuild/protocompile/linker"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/known/emptypb"
)

// protoTexts has the texts of a schema and of its references, by path.
type protoTexts map[string]string

// at returns the text of a file. The text is empty if the file is missing or is built into the compiler.
func (t protoTexts) at(path string) string { return cmp.Or(t[path], commonProtos[path]) }

// protoImports has the compiled files that a schema imports, by path.
type protoImports map[string]protoImport

type protoImport struct {
	text string
	file protoreflect.FileDescriptor
}

// importsAmong returns all compiled files in known except the schema's own file, for reuse by the next schema.
func importsAmong(known *protoregistry.Files, texts protoTexts) protoImports {
	imports := protoImports{}
	for file := range known.RangeFiles {
		if reused, ok := file.(*reusedFile); ok {
			file = reused.File
		}
		if path := file.Path(); path != ownFile {
			imports[path] = protoImport{texts.at(path), file}
		}
	}
	return imports
}

// dropChanged removes the files that have another text now, and all that depend on them.
func (m protoImports) dropChanged(texts protoTexts) {
	maps.DeleteFunc(m, func(path string, i protoImport) bool { return i.text != texts.at(path) })
	for before := -1; before != len(m); {
		before = len(m)
		maps.DeleteFunc(m, func(_ string, i protoImport) bool { return !m.hasImportsOf(i.file) })
	}
}

func (m protoImports) hasImportsOf(file protoreflect.FileDescriptor) bool {
	for i := range file.Imports().Len() {
		if _, ok := m[file.Imports().Get(i).Path()]; !ok {
			return false
		}
	}
	return true
}

// forCompiler wraps the files for reuse in one compilation, except the files that are built into the compiler. The
// caller sets linked when the compilation has ended.
func (m protoImports) forCompiler(linked *atomic.Bool) map[string]*reusedFile {
	all := map[string]*reusedFile{}
	for path, i := range m {
		if file, ok := i.file.(linker.File); ok && i.text != "" {
			all[path] = &reusedFile{File: file, linked: linked}
		}
	}
	for _, file := range all {
		imports := file.File.Imports()
		for i := range imports.Len() {
			file.imports = append(file.imports, all[imports.Get(i).Path()])
		}
	}
	return all
}

// reusedFile is an import that was compiled for an earlier schema. The linker would copy all its names
// into a table to find conflicts, which takes far longer than linking a small schema. So the file
// lists no messages and enums until the schema is linked. The linker still finds them by name, and
// register finds the conflicts.
type reusedFile struct {
	linker.File
	// imports has nil for the compiler's own files. It must lead to no other files than those that this
	// one needs, or the imports of all earlier schemas would stay in memory.
	imports []*reusedFile
	linked  *atomic.Bool
}

// declaresNothing has empty lists of messages and enums.
var declaresNothing = new(emptypb.Empty).ProtoReflect().Descriptor()

// Messages implements protoreflect.FileDescriptor.
func (f *reusedFile) Messages() protoreflect.MessageDescriptors {
	if !f.linked.Load() {
		return declaresNothing.Messages()
	}
	return f.File.Messages()
}

// Enums implements protoreflect.FileDescriptor.
func (f *reusedFile) Enums() protoreflect.EnumDescriptors {
	if !f.linked.Load() {
		return declaresNothing.Enums()
	}
	return f.File.Enums()
}

// Imports implements protoreflect.FileDescriptor. Indirect imports are reused files too.
func (f *reusedFile) Imports() protoreflect.FileImports {
	return reusedImports{f.File.Imports(), f.imports}
}

type reusedImports struct {
	protoreflect.FileImports
	reused []*reusedFile
}

// Get implements protoreflect.FileImports.
func (r reusedImports) Get(i int) protoreflect.FileImport {
	imported := r.FileImports.Get(i)
	if reused := r.reused[i]; reused != nil {
		imported.FileDescriptor = reused
	}
	return imported
}
