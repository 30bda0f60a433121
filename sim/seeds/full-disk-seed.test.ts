import { test } from 'node:test'
import { FULL_DISK_SHAPES, runFullDiskSeed } from './full-disk-seed.ts'

for (const [seed, shape] of FULL_DISK_SHAPES.entries()) {
  test(`filling ${shape.smallDisks} of ${shape.nodes} disks only pauses writes`, () =>
    runFullDiskSeed(seed, { shape }))
}

test('a follower that has recovered from low disk space refuses a snapshot that does not fit', () =>
  runFullDiskSeed(700_020))

test('a restarted follower is not sent a snapshot that does not fit', () => runFullDiskSeed(910_120))

test('commits remain atomic while the disks fill and nodes crash', () =>
  runFullDiskSeed(1, { shape: { nodes: 3, smallDisks: 3 }, documents: true }))
