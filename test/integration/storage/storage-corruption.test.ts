/** Corrupts the files of a serving node. SCRUB must detect it, and the node must repair it and quarantine the corrupt files. */
import assert from 'node:assert/strict'
import { closeSync, openSync, readdirSync, readSync, writeSync } from 'node:fs'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { runProgram } from '../../../src/cli/program.ts'
import { waitFor } from '../../compatibility/fixtures/wait-for.ts'
import { connectResp, ReplyError, type TestConnection } from '../../faults/nemesis/resp-connection.ts'
import { ANY_PORTS, readEndpointsJson, startHoldfast, temporaryDirectory } from '../holdfast-process.ts'

const VALUE = 'v'.repeat(1_000)
const KEYS = 5_000
const HANG_TIMEOUT_MS = 60_000

async function startNode(t: TestContext, directory: string): Promise<TestConnection> {
  const node = startHoldfast(t, ['start', ...ANY_PORTS, '--data-dir', directory, '--log-level=debug'])
  await node.waitForOutput(/ is serving: /)
  // The discovery reads every key, and could detect the corruption before SCRUB does.
  await waitFor('queue discovery', () => (node.out() + node.err()).includes('queue discovery completed'))
  return connectResp((await readEndpointsJson(directory)).redis)
}

async function ask(client: TestConnection, ...words: string[]): Promise<string> {
  try {
    return String(await client.call(...words))
  } catch (error) {
    if (error instanceof ReplyError) return error.message
    throw error
  }
}

function flip(path: string, offset: number): void {
  const file = openSync(path, 'r+')
  const byte = Buffer.alloc(1)
  assert.equal(readSync(file, byte, 0, 1, offset), 1)
  byte[0] = (byte[0] as number) ^ 0x10
  writeSync(file, byte, 0, 1, offset)
  closeSync(file)
}

/** Returns the last matching file, which is the one in use. */
function fileIn(folder: string, end: string): string {
  const name = readdirSync(folder).findLast((one) => one.endsWith(end))
  assert(name !== undefined, `no ${end} in ${folder}`)
  return join(folder, name)
}

async function quarantine(...words: string[]): Promise<string> {
  let output = ''
  const write = (text: string): void => {
    output += text
  }
  await runProgram(['quarantine', ...words], { environment: {}, write, writeError: write } as never)
  return output
}

test('a node detects and repairs corrupt files while it serves', async (t) => {
  const directory = await temporaryDirectory(t)
  const client = await startNode(t, directory)
  const engine = join(directory, 'engines', 'group-1')
  // The pipeline below may arrive as a frame that is too large for the first segment.
  assert.equal(await ask(client, 'SET', 'first', VALUE.repeat(200)), 'OK')
  const writes: Promise<string>[] = []
  for (let key = 0; key < KEYS; key++) writes.push(ask(client, 'SET', `k${key}`, VALUE))
  assert((await Promise.all(writes)).every((answer) => answer === 'OK'))
  assert.equal(await ask(client, 'SCRUB'), 'OK')
  const log = join(directory, 'log', '0000000001.segment')
  for (const [path, offset, told] of [
    [join(directory, 'identity'), 30, /corruption in identity: .*\(rewritten\)/],
    [log, 100_000, /corruption in log: log\/0000000001\.segment at \d+: .*\(rewritten\)/],
    [fileIn(engine, '.log'), 1_000, /corruption in engine 1: .*\.log: .*\(rewritten\)/],
    [join(engine, 'CURRENT'), 3, /corruption in engine 1: group-1\/CURRENT .*\(rewritten\)/],
  ] as const) {
    flip(path, offset)
    assert.match(await ask(client, 'SCRUB'), told)
    assert.equal(await ask(client, 'SCRUB'), 'OK')
  }
  // By now the writes have been flushed to a table.
  flip(fileIn(engine, '.sst'), 20)
  assert.match(
    await ask(client, 'SCRUB'),
    /corruption in engine 1: .*\.sst: its bytes changed .*no other replica/,
  )
  const endMs = Date.now() + HANG_TIMEOUT_MS
  for (;;) {
    const answer = await ask(client, 'GET', 'k1')
    assert(answer === VALUE || /^(MISCONF|CLUSTERDOWN) /.test(answer), answer.slice(0, 80))
    if ((await ask(client, 'SCRUB')) === 'OK') break
    assert(Date.now() < endMs, 'the node has not recovered')
    await sleep(50)
  }
  assert.equal(await ask(client, 'SET', 'after', '1'), 'OK')
  for (let key = 0; key < KEYS; key++) assert.equal(await ask(client, 'GET', `k${key}`), VALUE)

  const listed = await quarantine('list', directory)
  assert.match(listed, /^engines\/evidence\/group-1 .* its bytes changed since it was written/m)
  assert.match(listed, /^log\/evidence\/0000000001\.segment +512 KiB /m)
  assert.match(await quarantine('inspect', directory, 'engines/evidence/group-1'), /\.sst: its bytes changed/)
  assert.match(await quarantine('inspect', directory, 'log/evidence/0000000001.segment'), / DAMAGED: /)
  assert.match(
    await quarantine('delete', directory, 'engines/group-1'),
    /engines\/group-1 is not in quarantine/,
  )
  for (const name of ['engines/evidence/group-1', 'log/evidence/0000000001.segment'])
    assert.match(await quarantine('delete', directory, name), /^deleted /)
  assert.equal(await quarantine('list', directory), 'no quarantined files\n')
})
