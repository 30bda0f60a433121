import { test } from 'node:test'
import { FULL_DISK_SHAPES, runFullDiskSeed } from './full-disk-seed.ts'

for (const [seed, shape] of FULL_DISK_SHAPES.entries()) {
  test(`filling ${shape.smallDisks} of ${shape.nodes} disks only pauses writes`, () =>
    runFullDiskSeed(seed, { shape }))
}

test('a follower whose shortage has ended refuses a snapshot that does not fit', () =>
  runFullDiskSeed(700_020))

test('a restarted follower is not sent a snapshot that does not fit', () => runFullDiskSeed(910_120))
