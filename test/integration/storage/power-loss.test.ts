/**
 * Validates the simulated power loss of test/faults/nemesis: synced changes to files and directories survive, unsynced
 * ones from any thread are lost, and a node that does not sync is detected.
 */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { existsSync, mkdirSync, readFileSync, realpathSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { createRocksEngineStore } from '../../../src/env-node/engine/rocksdb-store.ts'
import { LEADER_CUT } from '../../faults/nemesis/faults/leader-faults.ts'
import { createWorld } from '../../faults/nemesis/nemesis-world.ts'
import { buildShim, powerLossUnavailable } from '../../faults/nemesis/power-loss/build-shim.ts'
import {
  type PowerLoss,
  type PowerLossReport,
  shimEnvironment,
  simulatePowerLoss,
} from '../../faults/nemesis/power-loss/power-loss.ts'
import { pseudoRandom } from '../../faults/nemesis/pseudo-random.ts'
import { repeatFault } from '../../faults/nemesis/repeat-fault.ts'
import { temporaryDirectory } from '../holdfast-process.ts'

const skip = (await powerLossUnavailable()) ?? false

type Place = { readonly directory: string; readonly journal: string }

/** The code that each test process runs first. */
const PRELUDE = `
  const fs = require('node:fs')
  const path = require('node:path')
  const at = (name) => path.join(process.argv[1], name)
  const syncDirectory = (name = '.') => {
    const fd = fs.openSync(at(name), 'r')
    fs.fsyncSync(fd)
    fs.closeSync(fd)
  }
  const write = (name, text, position, syncs) => {
    const fd = fs.openSync(at(name), fs.existsSync(at(name)) ? 'r+' : 'w+')
    fs.writeSync(fd, text, position)
    if (syncs) fs.fdatasyncSync(fd)
    fs.closeSync(fd)
  }
`
const KILL_SELF = `process.kill(process.pid, 'SIGKILL')`

async function prepare(t: TestContext): Promise<Place> {
  const directory = join(realpathSync(await temporaryDirectory(t)), 'data')
  mkdirSync(directory)
  return { directory, journal: `${directory}.undo` }
}

/** Runs the code until it kills its own process, then simulates power loss. */
async function runUntilPowerLoss(
  place: Place,
  code: string,
  keep: PowerLoss['keep'] = null,
  ignoresFsync = false,
): Promise<PowerLossReport> {
  const environment = shimEnvironment(await buildShim(), place, { ignoresFsync })
  const child = spawn(process.execPath, ['-e', PRELUDE + code, place.directory], {
    env: { ...process.env, ...environment },
    stdio: ['ignore', 'inherit', 'inherit'],
  })
  const signal = await new Promise((resolve) => child.once('close', (_code, by) => resolve(by)))
  assert.equal(signal, 'SIGKILL')
  return simulatePowerLoss({ ...place, keep })
}

const read = ({ directory }: Place, name: string): string => readFileSync(join(directory, name), 'utf8')

test('file data: synced writes survive, and later ones are lost', { skip }, async (t) => {
  const place = await prepare(t)
  const report = await runUntilPowerLoss(
    place,
    `write('log', 'aaaaaaaaaa', 0, true)
     syncDirectory()
     write('log', 'BB', 2, false)
     write('log', 'CCCC', 8, false)
     ${KILL_SELF}`,
  )
  assert.equal(read(place, 'log'), 'aaaaaaaaaa')
  assert.equal(report.changesUndone, 2)
})

test('file data: a sync covers only its own file', { skip }, async (t) => {
  const place = await prepare(t)
  await runUntilPowerLoss(
    place,
    `write('log', 'aaaa', 0, true)
     write('other', 'oooo', 0, true)
     syncDirectory()
     write('log', 'bbbb', 0, false)
     write('other', 'pppp', 0, true)
     fs.truncateSync(at('other'), 1)
     ${KILL_SELF}`,
  )
  assert.equal(read(place, 'log'), 'aaaa')
  assert.equal(read(place, 'other'), 'pppp')
})

test('file data: every kind of write is tracked, in every thread', { skip }, async (t) => {
  const place = await prepare(t)
  await runUntilPowerLoss(
    place,
    `const names = ['worker', 'async', 'vector', 'appended', 'replaced', 'stream']
     for (const name of names) write(name, 'old!', 0, true)
     syncDirectory()
     const { Worker } = require('node:worker_threads')
     const inWorker = () => new Promise((resolve) => {
       const code = "const fs = require('node:fs'); const { workerData } = require('node:worker_threads');" +
         "const fd = fs.openSync(workerData, 'r+'); fs.writeSync(fd, 'new', 0); fs.closeSync(fd)"
       new Worker(code, { eval: true, workerData: at('worker') }).once('exit', resolve)
     })
     const run = async () => {
       await inWorker()
       const file = await fs.promises.open(at('async'), 'r+')
       await file.write('new', 0)
       const vector = await fs.promises.open(at('vector'), 'r+')
       await vector.writev([Buffer.from('ne'), Buffer.from('w')], 0)
       await fs.promises.appendFile(at('appended'), 'new')
       await fs.promises.writeFile(at('replaced'), 'new')
       await require('node:stream/promises').pipeline([Buffer.from('new')], fs.createWriteStream(at('stream')))
       for (const name of names) if (!fs.readFileSync(at(name), 'utf8').includes('new')) throw new Error(name)
       ${KILL_SELF}
     }
     run()`,
  )
  for (const name of ['worker', 'async', 'vector', 'appended', 'replaced', 'stream'])
    assert.equal(read(place, name), 'old!', name)
})

test('directory entries: changes are lost without a sync of the directory', { skip }, async (t) => {
  const place = await prepare(t)
  await runUntilPowerLoss(
    place,
    `write('kept', 'kept', 0, true)
     write('renamed', 'renamed', 0, true)
     write('target', 'target', 0, true)
     fs.mkdirSync(at('folder'))
     write('folder/in', 'in', 0, true)
     syncDirectory()
     syncDirectory('folder')
     write('created', 'created', 0, true)
     fs.renameSync(at('renamed'), at('target'))
     fs.rmSync(at('kept'))
     fs.mkdirSync(at('folder/deeper'))
     write('folder/deeper/file', 'file', 0, true)
     fs.rmSync(at('folder/in'))
     syncDirectory('folder')
     ${KILL_SELF}`,
  )
  assert.equal(existsSync(join(place.directory, 'created')), false)
  assert.equal(read(place, 'renamed'), 'renamed')
  assert.equal(read(place, 'target'), 'target')
  assert.equal(read(place, 'kept'), 'kept')
  assert.equal(existsSync(join(place.directory, 'folder/in')), false)
  assert.equal(existsSync(join(place.directory, 'folder/deeper')), true)
  assert.equal(existsSync(join(place.directory, 'folder/deeper/file')), false)
})

test('directory entries: synced changes survive, and writes are tracked across renames', {
  skip,
}, async (t) => {
  const place = await prepare(t)
  await runUntilPowerLoss(
    place,
    `write('new.tmp', 'durable', 0, true)
     write('new.tmp', 'DURABLE', 0, false)
     fs.renameSync(at('new.tmp'), at('new'))
     syncDirectory()
     ${KILL_SELF}`,
  )
  assert.equal(read(place, 'new'), 'durable')
  assert.equal(existsSync(join(place.directory, 'new.tmp')), false)
})

test('a new data directory and its engines survive power loss', { skip }, async (t) => {
  const place = await prepare(t)
  const source = new URL('../../../src/', import.meta.url).href
  await runUntilPowerLoss(
    place,
    `const make = async () => {
       const { acquireDataDirectory } = await import('${source}runtime/data-directory.ts')
       const { createRocksEngineStore } = await import('${source}env-node/engine/rocksdb-store.ts')
       const { directory } = await acquireDataDirectory(at('made/for/data'), process.pid)
       const engine = await createRocksEngineStore({ directory: path.join(directory, 'engines') }).open('group-1')
       await engine.write([{ kind: 'put', key: 'a', value: '1' }])
       await engine.persist()
       ${KILL_SELF}
     }
     make().catch((error) => { console.error(error) })`,
  )
  const directory = join(place.directory, 'made/for/data/engines')
  assert.ok(existsSync(directory))
  const engine = await createRocksEngineStore({ directory }).open('group-1')
  assert.deepEqual(await engine.getMany(['a']), ['1'])
  await engine.close()
})

test('a partial loss keeps or loses each sector as a whole', { skip }, async (t) => {
  const place = await prepare(t)
  await runUntilPowerLoss(
    place,
    `write('log', Buffer.alloc(64 * 512, 'a').toString(), 0, true)
     syncDirectory()
     write('log', Buffer.alloc(64 * 512, 'b').toString(), 0, false)
     ${KILL_SELF}`,
    { chance: 0.5, random: pseudoRandom(7) },
  )
  const text = read(place, 'log')
  const sectors = Array.from({ length: 64 }, (_value, at) => text.slice(at * 512, at * 512 + 512))
  assert.ok(sectors.every((sector) => /^(a{512}|b{512})$/.test(sector)))
  assert.ok(sectors.some((sector) => sector[0] === 'a') && sectors.some((sector) => sector[0] === 'b'))
})

test('nothing survives on a disk that ignores fsync', { skip }, async (t) => {
  const place = await prepare(t)
  const code = `write('log', 'aaaa', 0, true); syncDirectory(); ${KILL_SELF}`
  const report = await runUntilPowerLoss(place, code, null, true)
  assert.equal(report.syncs, 0)
  assert.equal(existsSync(join(place.directory, 'log')), false)
})

test('acknowledged writes survive power loss if the disk honours fsync, and are detected as lost otherwise', {
  skip,
}, async () => {
  for (const ignoresFsync of [false, true]) {
    const world = await createWorld({ nodes: 1, seed: 1, usesNamespaces: false, ignoresFsync })
    try {
      const findings = await repeatFault(world, LEADER_CUT, ignoresFsync ? 1 : 2, 1)
      if (!ignoresFsync) assert.deepEqual(findings, [])
      else assert.match(findings.join('\n'), /^lost: /m, 'nothing was lost although nothing was synced')
      assert.doesNotMatch(findings.join('\n'), /^doubled: /m)
    } finally {
      await world.destroy()
    }
  }
})
