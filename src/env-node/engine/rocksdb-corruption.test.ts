/**
 * The engine's corruption guarantees, on real files: flipped bytes in every kind of file, missing files, and
 * a process killed while writing. This file also serves as that child process.
 */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { cp, mkdtemp, readdir, readFile, rename, rm, symlink, truncate, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { describe, it } from 'node:test'
import { type Engine, EngineFault, type EngineOperation, type EngineStore } from '../../env/engine.ts'
import { createRocksEngineStore } from './rocksdb-store.ts'

const ALL = { from: '', to: '\xff\xff\xff\xff', limit: 1_000_000 }
const ROWS_PER_BATCH = 50
const FLIPS = 108
const SEED = 42

const put = (key: string, value: string): EngineOperation => ({ kind: 'put', key, value })

/** Batch `number` of an endless deterministic sequence. */
function batchOf(number: number): readonly EngineOperation[] {
  const operations = [put('applied', String(number))]
  for (let row = 0; row < ROWS_PER_BATCH; row++) {
    const key = `k${String((number * 37 + row * 101) % 2000).padStart(4, '0')}`
    operations.push(
      row % 9 === 8 ? { kind: 'delete', key } : put(key, `${number}:${row}:`.padEnd(90, String(row))),
    )
  }
  return operations
}

const statesKnown = new Map<number, ReadonlyMap<string, string>>()

function stateAfter(batches: number): ReadonlyMap<string, string> {
  const known = statesKnown.get(batches)
  if (known !== undefined) return known
  const state = new Map<string, string>()
  for (let number = 1; number <= batches; number++) {
    for (const operation of batchOf(number)) {
      if (operation.kind === 'put') state.set(operation.key, operation.value)
      else if (operation.kind === 'delete') state.delete(operation.key)
    }
  }
  statesKnown.set(batches, state)
  return state
}

async function assertIsPrefix(engine: Engine): Promise<number> {
  const applied = Number((await engine.getMany(['applied']))[0] ?? 0)
  const found = new Map((await engine.range(ALL)).map(({ key, value }) => [key, value]))
  const expected = stateAfter(applied)
  assert.equal(found.size, expected.size)
  for (const [key, value] of expected) assert.equal(found.get(key), value)
  return applied
}

if (process.argv[2] === 'writer') await writeForever(process.argv[3] as string)
else tests()

async function writeForever(directory: string): Promise<void> {
  const engine = await createRocksEngineStore({ directory, flushBytes: 256 * 1024 }).open('g')
  const [applied] = await engine.getMany(['applied'])
  for (let number = Number(applied ?? 0) + 1; ; number++) {
    await engine.write(batchOf(number))
    process.stdout.write(`${number}\n`)
  }
}

/**
 * Kills the writer once it has acknowledged `batches` batches, and resolves with the last one acknowledged.
 */
function killWriterAfter(directory: string, batches: number): Promise<number> {
  const environment = { ...process.env }
  delete environment['NODE_TEST_CONTEXT']
  const child = spawn(process.execPath, [import.meta.filename, 'writer', directory], {
    stdio: ['ignore', 'pipe', 'inherit'],
    env: environment,
  })
  return new Promise((resolve, reject) => {
    let output = ''
    child.stdout.on('data', (chunk: Buffer) => {
      output += chunk.toString('latin1')
      if (output.split('\n').length > batches) child.kill('SIGKILL')
    })
    child.on('close', (_code, signal) => {
      const lines = output.split('\n').slice(0, -1)
      if (signal === 'SIGKILL') resolve(Number(lines.at(-1)))
      else reject(new Error(`the writer exited unexpectedly after ${lines.length} batches`))
    })
  })
}

async function withFolder(run: (directory: string, store: EngineStore) => Promise<void>): Promise<void> {
  const directory = await mkdtemp(join(tmpdir(), 'holdfast-damage-'))
  try {
    await run(directory, createRocksEngineStore({ directory, flushBytes: 1024 * 1024 }))
  } finally {
    await rm(directory, { recursive: true, force: true })
  }
}

/** Creates two tables, plus batches that are only in RocksDB's WAL, as after a kill. */
async function makeTemplate(directory: string, store: EngineStore): Promise<number> {
  const engine = await store.open('live')
  let number = 0
  for (const count of [60, 40]) {
    for (let batch = 0; batch < count; batch++) await engine.write(batchOf(++number))
    await engine.persist()
  }
  for (let batch = 0; batch < 20; batch++) await engine.write(batchOf(++number))
  await cp(join(directory, 'live'), join(directory, 'g'), { recursive: true })
  await engine.close()
  return number
}

async function flip(path: string, at: number, xor: number): Promise<void> {
  const bytes = await readFile(path)
  bytes[at] = (bytes[at] as number) ^ xor
  await writeFile(path, bytes)
}

const fileIn = async (folder: string, pattern: RegExp): Promise<string> => {
  const file = (await readdir(folder)).find((name) => pattern.test(name))
  assert(file !== undefined)
  return file
}

const isCorruption = (pattern: RegExp) => (error: unknown) =>
  error instanceof EngineFault && error.kind === 'corruption' && pattern.test(error.path)

function tests(): void {
  describe('an engine whose process is killed', killTests)
  describe('an engine whose host lost power', powerTests)
  describe('an engine with corrupt files', () => {
    flipTests()
    manifestTests()
    verifyTests()
    repairTests()
  })
  describe('an engine whose disk fails', failureTests)
  describe('a store that crashed while it destroyed an engine', destroyTests)
  describe('an engine under load', loadTests)
}

function killTests(): void {
  it('recovers a prefix of the batches that includes every acknowledged one', () =>
    withFolder(async (directory, store) => {
      for (const batches of [1, 40, 250]) {
        const acknowledged = await killWriterAfter(directory, batches)
        const engine = await store.open('g')
        const applied = await assertIsPrefix(engine)
        assert(
          applied >= acknowledged && applied <= acknowledged + 1,
          `${applied} applied, ${acknowledged} acknowledged`,
        )
        await engine.verify()
        await engine.close()
      }
    }))
}

function powerTests(): void {
  it('recovers everything that a completed persist covered, even if its WAL is lost', () =>
    withFolder(async (directory, store) => {
      const engine = await store.open('live')
      let number = 0
      for (const count of [1, 30, 90]) {
        for (let batch = 0; batch < count; batch++) await engine.write(batchOf(++number))
        await engine.persist()
        const persisted = number
        for (let batch = 0; batch < 5; batch++) await engine.write(batchOf(++number))
        await cp(join(directory, 'live'), join(directory, 'g'), { recursive: true })
        for (const file of await readdir(join(directory, 'g'))) {
          if (file.endsWith('.log')) await writeFile(join(directory, 'g', file), '')
        }
        const after = await store.open('g')
        assert.equal(await assertIsPrefix(after), persisted)
        await after.close()
        await store.destroy('g')
      }
      await engine.close()
    }))
}

function flipTests(): void {
  it(`returns correct data, a fault, or a prefix if its WAL is corrupt (${FLIPS} flips, seed ${SEED})`, () =>
    withFolder(async (directory, store) => {
      const batches = await makeTemplate(directory, store)
      await rename(join(directory, 'g'), join(directory, 'template'))
      let state = SEED
      const random = (bound: number) => {
        state = (Math.imul(state, 1664525) + 1013904223) >>> 0
        return Math.floor((state / 2 ** 32) * bound)
      }
      const files = (await readdir(join(directory, 'template'))).filter((file) => !/^(LOCK|LOG)/.test(file))
      const seen = { fault: 0, right: 0, prefix: 0 }
      for (let trial = 0; trial < FLIPS; trial++) {
        await cp(join(directory, 'template'), join(directory, 'g'), { recursive: true })
        const file = files[trial % files.length] as string
        const { length } = await readFile(join(directory, 'g', file))
        await flip(join(directory, 'g', file), random(length), 1 << random(8))
        seen[await tryCorrupt(store, file, batches)]++
        await store.destroy('g')
      }
      assert(seen.fault > FLIPS / 4 && seen.right > 0 && seen.prefix > 0, JSON.stringify(seen))
    }))
}

function manifestTests(): void {
  it('rejects a MANIFEST whose last record has a corrupt length, which RocksDB treats as torn', () =>
    withFolder(async (directory, store) => {
      await makeTemplate(directory, store)
      const manifest = await fileIn(join(directory, 'g'), /^MANIFEST/)
      const path = join(directory, 'g', manifest)
      const bytes = await readFile(path)
      let at = 0
      for (let next = 0; next < bytes.length; next += 7 + bytes.readUInt16LE(next + 4)) at = next
      await flip(path, at + 5, 0x10)
      await assert.rejects(store.open('g'), isCorruption(/MANIFEST/))
      // Without the `WITNESS` file, the record's own checksum still reveals the corruption.
      await rm(join(directory, 'g', 'WITNESS'))
      await assert.rejects(store.open('g'), isCorruption(/MANIFEST/))
    }))

  it('rejects a MANIFEST that was truncated at a record boundary', () =>
    withFolder(async (directory, store) => {
      await makeTemplate(directory, store)
      const path = join(directory, 'g', await fileIn(join(directory, 'g'), /^MANIFEST/))
      const bytes = await readFile(path)
      let at = 0
      for (let next = 0; next < bytes.length; next += 7 + bytes.readUInt16LE(next + 4)) at = next
      await writeFile(path, bytes.subarray(0, at))
      await assert.rejects(store.open('g'), isCorruption(/MANIFEST/))
    }))

  it('tolerates a corrupt WITNESS, and rejects a directory without CURRENT', () =>
    withFolder(async (directory, store) => {
      const batches = await makeTemplate(directory, store)
      await flip(join(directory, 'g', 'WITNESS'), 20, 1)
      const engine = await store.open('g')
      assert.equal(await assertIsPrefix(engine), batches)
      await engine.close()
      await rm(join(directory, 'g', 'CURRENT'))
      await assert.rejects(store.open('g'), isCorruption(/CURRENT/))
    }))
}

function verifyTests(): void {
  it('detects any changed byte of a table or the MANIFEST in verify', () =>
    withFolder(async (directory, store) => {
      const engine = await store.open('g')
      for (let number = 1; number <= 60; number++) await engine.write(batchOf(number))
      await engine.persist()
      assert.deepEqual(await engine.verify(), [])
      for (const pattern of [/\.sst$/, /^MANIFEST-/]) {
        const file = await fileIn(join(directory, 'g'), pattern)
        const whole = await readFile(join(directory, 'g', file))
        for (const part of [0, 0.3, 0.8, 0.97, 0.999]) {
          const at = Math.floor(whole.length * part)
          await flip(join(directory, 'g', file), at, 0x04)
          await assert.rejects(engine.verify(), isCorruption(/sst|MANIFEST/), `${file} at ${at}`)
          await flip(join(directory, 'g', file), at, 0x04)
        }
        await truncate(join(directory, 'g', file), whole.length - 9)
        await assert.rejects(engine.verify(), isCorruption(/sst|MANIFEST/), `${file} without its end`)
        await writeFile(join(directory, 'g', file), whole)
      }
      // A table that a compaction is still writing has no footer yet, which is not corruption.
      const table = join(directory, 'g', await fileIn(join(directory, 'g'), /\.sst$/))
      const half = (await readFile(table)).subarray(0, 5000)
      await writeFile(join(directory, 'g', '999999.sst'), half)
      await engine.verify()
      await writeFile(join(directory, 'g', '999999.sst'), await readFile(table))
      await engine.verify()
      await engine.close()
    }))
}

function repairTests(): void {
  it('repairs and reports corruption in redundant files during verify', () =>
    withFolder(async (directory, store) => {
      let engine = await store.open('g')
      let number = 0
      for (const part of [0, 0.3, 0.8, 0.999]) {
        for (const pattern of [/\.log$/, /^CURRENT$/, /^WITNESS$/]) {
          for (let count = 0; count < 10; count++) await engine.write(batchOf(++number))
          const file = await fileIn(join(directory, 'g'), pattern)
          const { length } = await readFile(join(directory, 'g', file))
          await flip(join(directory, 'g', file), Math.floor(length * part), 0x04)
          const [problem, ...more] = await engine.verify()
          assert.match(problem ?? '', new RegExp(file.replace(/.*\./, '')))
          assert.deepEqual(more, [])
          assert.deepEqual(await engine.verify(), [], `${file} was repaired`)
        }
        await engine.close()
        engine = await store.open('g')
        assert.equal(await assertIsPrefix(engine), number)
      }
      await engine.close()
    }))

  it('waits for the throttling callback during verify', () =>
    withFolder(async (_directory, store) => {
      const engine = await store.open('g')
      for (let number = 1; number <= 60; number++) await engine.write(batchOf(number))
      await engine.persist()
      let proceed: (() => void) | null = null
      let paceCalls = 0
      const verified = engine.verify(() => {
        assert.equal(proceed, null, 'pace was called before the previous call resolved')
        paceCalls += 1
        return new Promise((resolve) => (proceed = resolve))
      })
      let isDone = false
      void verified.then(() => (isDone = true))
      while (!isDone) {
        await new Promise((resolve) => setTimeout(resolve, 2))
        const go = proceed as (() => void) | null
        proceed = null
        go?.()
      }
      assert(paceCalls > 1)
      await engine.close()
    }))
}

function failureTests(): void {
  it('rejects writes, keeps serving reads, and has every acknowledged batch after a reopen', () =>
    withFolder(async (directory, store) => {
      const engine = await store.open('g')
      for (let number = 1; number <= 30; number++) await engine.write(batchOf(number))
      // RocksDB cannot create its next log file through a dangling link.
      const present = await readdir(join(directory, 'g'))
      const links = Array.from({ length: 50 }, (_, number) => `${String(number).padStart(6, '0')}.log`)
        .filter((name) => !present.includes(name))
        .map((name) => join(directory, 'g', name))
      for (const link of links) await symlink(join(directory, 'missing/file'), link)
      const isGone = (error: unknown) =>
        error instanceof EngineFault && error.kind === 'io' && error.errno === 'ENOENT'
      await assert.rejects(engine.persist(), isGone)
      for (const link of links) await rm(link, { force: true })
      await assert.rejects(engine.write(batchOf(31)), isGone)
      await assert.rejects(engine.persist(), isGone)
      assert.equal(await assertIsPrefix(engine), 30)
      await engine.close()
      const again = await store.open('g')
      assert.equal(await assertIsPrefix(again), 30)
      await again.write(batchOf(31))
      await again.close()
    }))
}

function destroyTests(): void {
  it('removes the leftovers of that engine and nothing else', () =>
    withFolder(async (directory, store) => {
      for (const name of ['g', 'h']) await (await store.open(name)).close()
      await rename(join(directory, 'g'), join(directory, '.destroyed-g'))
      assert.deepEqual(await store.list(), ['h'])
      assert.deepEqual(await readdir(directory), ['h'])
    }))
}

function loadTests(): void {
  it('flushes automatically, and accumulates no files over many restarts', () =>
    withFolder(async (directory) => {
      const store = createRocksEngineStore({ directory, flushBytes: 64 * 1024 })
      let number = 0
      for (let round = 0; round < 6; round++) {
        const engine = await store.open('g')
        assert.equal(await assertIsPrefix(engine), number)
        const writes: Promise<void>[] = []
        for (let batch = 0; batch < 50; batch++) writes.push(engine.write(batchOf(++number)))
        await Promise.all(writes)
        await engine.verify()
        const keys = Array.from({ length: 2000 }, (_, index) => `k${String(index).padStart(4, '0')}`)
        const expected = stateAfter(number)
        assert.deepEqual(
          await engine.getMany(keys),
          keys.map((key) => expected.get(key) ?? null),
        )
        await engine.close()
      }
      const files = await readdir(join(directory, 'g'))
      assert(files.length < 30, `${files.length} files: ${files.join(' ')}`)
    }))
}

/** Opens and classifies an engine with one byte of `file` changed. Incorrect data fails the test. */
async function tryCorrupt(
  store: EngineStore,
  file: string,
  batches: number,
): Promise<'fault' | 'right' | 'prefix'> {
  let engine: Engine
  try {
    engine = await store.open('g')
  } catch (error) {
    assert(error instanceof EngineFault && error.kind === 'corruption', `${file}: ${String(error)}`)
    return 'fault'
  }
  try {
    const applied = await assertIsPrefix(engine)
    const expected = stateAfter(applied)
    const keys = Array.from({ length: 2000 }, (_, index) => `k${String(index).padStart(4, '0')}`)
    assert.deepEqual(
      await engine.getMany(keys),
      keys.map((key) => expected.get(key) ?? null),
    )
    if (applied === batches) return 'right'
    assert(file.endsWith('.log') && applied >= 100, `${file}: ${applied} of ${batches} batches`)
    return 'prefix'
  } catch (error) {
    assert(error instanceof EngineFault && error.kind === 'corruption', `${file}: ${String(error)}`)
    return 'fault'
  } finally {
    await engine.close().catch((error: unknown) => assert(error instanceof EngineFault))
  }
}
