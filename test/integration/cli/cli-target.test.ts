/** Every admin command finds a real node, and its password, in each supported way. */
import assert from 'node:assert/strict'
import { readdir, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { type TestContext, test } from 'node:test'
import { setTimeout } from 'node:timers/promises'
import { runProgram } from '../../../src/cli/program.ts'
import { askNode } from '../../../src/cli-support/ask-node.ts'
import {
  ANY_PORTS,
  type HoldfastProcess,
  readEndpointsJson,
  runHoldfast,
  startHoldfast,
  temporaryDirectory,
} from '../holdfast-process.ts'
import { connectMilvus, startMilvusNode, succeeded } from '../milvus-client.ts'

const TIMEOUT = { timeout: 180_000 }

/** Runs the command in this process; returns both output streams. */
async function run(
  words: readonly string[],
  environment: Record<string, string> = {},
  codes = [0],
): Promise<string> {
  let text = ''
  const write = (more: string): void => void (text += more)
  const code = await runProgram(words, {
    environment,
    processId: process.pid,
    write,
    writeError: write,
    exit: () => assert.fail(),
  })
  assert.ok(codes.includes(code), `${words.join(' ')}: ${code}\n${text}`)
  return text
}

async function start(t: TestContext, flags: readonly string[]): Promise<HoldfastProcess> {
  const node = startHoldfast(t, ['start', ...flags, ...ANY_PORTS])
  await node.waitForOutput(/is serving/)
  return node
}

async function untilStatus(flags: readonly string[], expected: RegExp): Promise<void> {
  while (!expected.test(await run(['status', ...flags]))) await setTimeout(50)
}

test(
  'a configuration file, a data directory, the environment or any one address each selects the same node',
  TIMEOUT,
  async (t) => {
    const node = await startMilvusNode(t, ['--password', 'secret'])
    const directory = await temporaryDirectory(t)
    const path = (name: string): string => join(directory, name)
    const { http, redis, milvus } = await readEndpointsJson(node.directory)
    const client = await connectMilvus(t, node, { username: 'root', password: 'secret' })
    await succeeded(client.createCollection({ collection_name: 'films', dimension: 2 }))
    await askNode({ address: redis, password: 'secret' }, ['MSET', 'a', '1', 'b', '2'])
    await writeFile(path('password'), '\uFEFFsecret\r\n', 'utf16le')
    const common = `password-file: ${path('password')}\nhttp-port: ${http.port}\n`
    await writeFile(path('local.yaml'), `${common}data-dir: ${node.directory}\n`)
    await writeFile(path('remote.yaml'), `${common}data-dir: ${path('absent')}\n`)
    // Set the HTTP port to 0, so that after a regression the command cannot fall back to another process on this host's default
    // port.
    const secret = { HOLDFAST_PASSWORD_FILE: path('password'), HOLDFAST_HTTP_PORT: '0' }
    const ways: readonly (readonly [readonly string[], Record<string, string>])[] = [
      [['--config', path('local.yaml')], {}],
      [['--config', path('remote.yaml')], {}],
      [[], { HOLDFAST_CONFIG: path('local.yaml'), HOLDFAST_HTTP_PORT: '0' }],
      [[], { ...secret, HOLDFAST_DATA_DIR: node.directory }],
      [[], { ...secret, HOLDFAST_ADDRESS: `127.0.0.1:${http.port}` }],
      [['--address', `redis://127.0.0.1:${redis.port}`], secret],
      [['--http', `127.0.0.1:${http.port}`], secret],
      [['--redis', `127.0.0.1:${redis.port}`], secret],
    ]
    for (const [index, [flags, environment]] of ways.entries()) {
      const holdfast = (...words: string[]): Promise<string> => run([...words, ...flags], environment)
      const status = await holdfast('status')
      assert.match(status, /data: 2 keys, 1 table \(1 loaded\)/)
      assert.ok(status.includes(`127.0.0.1:${milvus?.port}`), status)
      assert.match(await run(['doctor', '--json', ...flags], environment, [0, 1]), /"findings"/)
      assert.match(await holdfast('cluster', 'rebalance'), /already balanced/)
      assert.match(await holdfast('backup', 'status'), /no schedule/)
      assert.match(await holdfast('resume'), /storage is healthy/)
      assert.match(await holdfast('export', 'table', 'films', '--to', path(`export${index}`)), /0 rows/)
    }
    const config = ['--config', path('local.yaml')]
    assert.match(await run(['bench', ...config, '--tests', 'ping', '--requests', '100']), /^ping +\d+/m)
    assert.match(await run(['quarantine', 'list', ...config]), /no quarantined files/)
    assert.match(
      await run(['resume', ...config], { HOLDFAST_PASSWORD: 'wrong' }, [1]),
      /rejected the password/,
    )
    assert.match(
      await run(['resume', '--config', path('remote.yaml')], { HOLDFAST_NODE_ID: 'other' }, [1]),
      /node-id is set to other/,
    )
  },
)

test(
  'a node starts from its configuration file after a restore and after unsafe-recover',
  TIMEOUT,
  async (t) => {
    const cwd = await temporaryDirectory(t)
    const [data, store] = [join(cwd, 'data'), join(cwd, 'bk')]
    const config = ['--config', join(cwd, 'n1.yaml')] as const
    await writeFile(config[1], `node-id: n1\ndata-dir: ${data}\npassword: secret\nhttp-port: 0\n`)
    const original = ['--data-dir', join(cwd, 'original')] as const
    await start(t, original)
    await askNode({ address: (await readEndpointsJson(original[1])).redis, password: null }, [
      'SET',
      'k',
      'v',
    ])
    const created = await runHoldfast(t, ['backup', 'create', ...original, '--to', './bk'], { cwd })
    assert.equal(created.code, 0, created.err)
    assert.equal((await readdir(join(store, 'backups'))).length, 1)
    const restore = ['backup', 'restore', '--from', store]
    assert.match(
      await run([...restore, ...original, '--prefix', 'old:'], { HOLDFAST_PASSWORD: 'unused' }),
      /restored 1 key/,
    )
    assert.match(
      await run([...restore, ...config, '--data-dir', join(cwd, 'a b')]),
      /as node n1 .*\n.*start --config \S+ --data-dir '.*a b'\n/,
    )

    await run([...restore, '--data-dir', data])
    const node = await start(t, config)
    await untilStatus(config, /data: 1 key,[^]*\nn1 +serving/)
    node.kill('SIGTERM')
    await node.exited
    const renamed = await runHoldfast(t, ['start', ...config, ...ANY_PORTS, '--node-id', 'n2'])
    assert.match(renamed.err, /9003/)
    assert.match(await run(['log-dump', ...config]), /segment/)

    const advised = (text: string): string[] =>
      /: holdfast (.*)\n/.exec(text)?.[1]?.split(' ') ?? assert.fail(text)
    const recovered = await run(advised(await run(['cluster', 'unsafe-recover', ...config], {}, [1])))
    await start(t, advised(recovered).slice(1))
    const { redis: address } = await readEndpointsJson(data)
    await assert.rejects(askNode({ address, password: null }, ['GET', 'k']), /requires a password/)
    assert.equal(await askNode({ address, password: 'secret' }, ['GET', 'k']), 'v')
  },
)
