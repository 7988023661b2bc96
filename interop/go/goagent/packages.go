// The state behind opamp-go's package syncer. It checks the content hash, and refuses content that starts with "fail".

package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"

	"github.com/open-telemetry/opamp-go/client/types"
	pb "github.com/open-telemetry/opamp-go/protobufs"
	"google.golang.org/protobuf/proto"
)

// packages keeps each file at DIR/NAME/current/NAME, like our own agent. The syncer serialises its calls.
type packages struct {
	dir      string
	hash     []byte
	states   map[string]types.PackageState
	statuses atomic.Pointer[pb.PackageStatuses]
}

func (p *packages) AllPackagesHash() ([]byte, error) { return p.hash, nil }

func (p *packages) SetAllPackagesHash(hash []byte) error {
	p.hash = hash
	return nil
}

func (p *packages) Packages() ([]string, error) { return slices.Collect(maps.Keys(p.states)), nil }

func (p *packages) PackageState(name string) (types.PackageState, error) { return p.states[name], nil }

func (p *packages) SetPackageState(name string, state types.PackageState) error {
	state.Exists, state.Type = true, p.states[name].Type
	p.states[name] = state
	say("package", "name", name, "version", state.Version, "status", "INSTALLED")
	return nil
}

func (p *packages) CreatePackage(name string, kind pb.PackageType) error {
	p.states[name] = types.PackageState{Exists: true, Type: kind}
	return os.MkdirAll(filepath.Join(p.dir, name, "current"), 0o700)
}

func (p *packages) FileContentHash(string) ([]byte, error) { return nil, nil }

func (p *packages) UpdateContent(_ context.Context, name, _ string, data io.Reader, hash, _ []byte) error {
	content, err := io.ReadAll(data)
	if err != nil {
		return err
	}
	if sum := sha256.Sum256(content); !bytes.Equal(sum[:], hash) {
		return errors.New("content hash mismatch")
	}
	if bytes.HasPrefix(content, []byte("fail")) {
		say("package", "name", name, "status", "FAILED")
		return errors.New("told to fail")
	}
	return os.WriteFile(filepath.Join(p.dir, name, "current", name), content, 0o600)
}

func (p *packages) DeletePackage(name string) error {
	delete(p.states, name)
	defer say("package", "name", name, "status", "REMOVED")
	return os.RemoveAll(filepath.Join(p.dir, name))
}

func (p *packages) LastReportedStatuses() (*pb.PackageStatuses, error) {
	return proto.CloneOf(p.statuses.Load()), nil
}

func (p *packages) SetLastReportedStatuses(statuses *pb.PackageStatuses) error {
	p.statuses.Store(proto.CloneOf(statuses))
	return nil
}
