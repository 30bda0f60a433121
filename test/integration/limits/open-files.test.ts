/** A real node at its limit on open files. */
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { once } from 'node:events'
import { createConnection, type Socket } from 'node:net'
import { test } from 'node:test'
import { setTimeout as sleep } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'
import type { NodeStatus } from '../../../src/server/monitoring/node-status.ts'
import { readEndpointsJson, runHoldfast, startNodeProcess, temporaryDirectory } from '../holdfast-process.ts'

const OPTIONS = { skip: process.platform !== 'linux', timeout: 240_000 }

async function ask(socket: Socket, command: string): Promise<string> {
  socket.write(`${command}\r\n`)
  return String((await once(socket, 'data'))[0]).trim()
}

test(
  'idle clients cannot take the file descriptors of probes, peers, writes and the archive',
  OPTIONS,
  async (t) => {
    const [directory, store] = [await temporaryDirectory(t), await temporaryDirectory(t)]
    const flags = ['--backup-to', pathToFileURL(store).href, '--archive-interval', '1s']
    const node = await startNodeProcess(t, directory, flags, { launcher: ['prlimit', '--nofile=1024'] })
    const { redis, milvus, http, peer } = await readEndpointsJson(directory)
    assert(milvus !== null)
    const setLimit = (count: number): unknown =>
      execFileSync('prlimit', [`--pid=${node.pid}`, `--nofile=${count}:`])
    const get = (path: string): Promise<Response> => fetch(`http://${http.host}:${http.port}${path}`)
    const status = async (): Promise<NodeStatus> => (await (await get('/status')).json()) as NodeStatus
    const sockets: Socket[] = []
    const open = async (address: typeof redis): Promise<Socket> => {
      const socket = createConnection(address).on('error', () => {})
      sockets.push(socket)
      await once(socket, 'connect')
      return socket
    }
    t.after(() => sockets.map((socket) => socket.destroy()))
    const until = async (isDone: () => Promise<boolean>): Promise<void> => {
      while (!(await isDone())) await sleep(100, null, { signal: t.signal })
    }
    const writer = await open(redis)
    assert.equal(await ask(writer, 'SET k 1'), '+OK')

    await t.test('a first use without any free descriptor fails, and succeeds later', async () => {
      const early = await open(milvus)
      await until(async () =>
        (await (await get('/metrics')).text()).includes('port="milvus",state="unauthenticated"} 1'),
      )
      setLimit(3)
      early.resume().write('POST / HTTP/1.1\r\n\r\n')
      await once(early, 'close')
      assert.match(await ask(writer, 'EVAL "return 7" 0'), /^-/)
      setLimit(1_024)
      await until(async () => (await ask(writer, 'EVAL "return 7" 0')) === ':7')
      const request = { method: 'POST', headers: { 'content-type': 'application/json' }, body: '{}' }
      const listed = await fetch(`http://${milvus.host}:${milvus.port}/v2/vectordb/collections/list`, request)
      assert.deepEqual(await listed.json(), { code: 0, data: [] })
    })

    const replies: string[] = []
    for (let round = 0; round < 11; round++)
      replies.push(
        ...(await Promise.all(Array.from({ length: 100 }, async () => ask(await open(redis), 'PING')))),
      )
    assert.deepEqual(new Set(replies), new Set(['+PONG', '-ERR max number of clients reached']))
    assert(replies.filter((reply) => reply === '+PONG').length > 700)
    await Promise.all(Array.from({ length: 250 }, () => open(milvus)))
    assert.match(node.out() + node.err(), /fewer clients than max-connections.*limit open-files reached/s)

    assert.equal((await get('/livez')).status, 200)
    assert.equal(await ask(writer, 'SET k 2'), '+OK')
    const writtenMs = Date.now()
    await until(async () => ((await status()).backup?.archive?.restorableUntilMs ?? 0) > writtenMs)
    await startNodeProcess(t, await temporaryDirectory(t), [
      '--node-id',
      'n2',
      '--join',
      `${peer.host}:${peer.port}`,
    ])
    await until(async () => (await status()).alerts.some(({ name }) => name === 'HoldfastOpenFilesHigh'))
    assert.match((await runHoldfast(t, ['doctor', '--data-dir', directory])).out, /LimitNOFILE/)

    for (const socket of sockets) socket.destroy()
    await until(async () => (await ask(await open(redis), 'SET k 3')) === '+OK')
  },
)
