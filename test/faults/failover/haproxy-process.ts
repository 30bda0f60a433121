/** A real HAProxy with the shipped configuration, in front of three nodes that have fixed Milvus ports. */
import assert from 'node:assert/strict'
import { spawn } from 'node:child_process'
import { readFile, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { takeFreePorts } from '../../../src/drills/demo/free-ports.ts'
import { PROJECT_ROOT } from '../../../tools/source-files.ts'
import { isListening } from '../../integration/holdfast-process.ts'
import { milvusAddress } from '../../integration/milvus-client.ts'
import { endProcess } from '../../support/end-process.ts'
import type { RealCluster } from '../nemesis/real-cluster.ts'

export type Haproxy = {
  readonly redisPort: number
  readonly milvusPort: number
  /** HAProxy's output. A test may clear it. */
  log: string
  stop(): Promise<unknown>
}

export async function startHaproxy(cluster: RealCluster): Promise<Haproxy> {
  const [redisPort, milvusPort] = (await takeFreePorts(2)) as [number, number]
  let config = (await readFile(join(PROJECT_ROOT, 'deploy/haproxy/haproxy.cfg'), 'utf8'))
    .replace('bind :6379', `bind 127.0.0.1:${redisPort}`)
    .replace('bind :19530', `bind 127.0.0.1:${milvusPort}`)
  for (const [index, { redis, http, directory }] of cluster.nodes.entries())
    config = config
      .replace(`10.0.0.${index + 1}:6379 port 9091`, `127.0.0.1:${redis.port} port ${http.port}`)
      .replace(`10.0.0.${index + 1}:19530 port 9091`, `${await milvusAddress(directory)} port ${http.port}`)
  assert.doesNotMatch(config, /10\.0\.0\./)
  const file = join(cluster.directory, 'haproxy.cfg')
  await writeFile(file, config)
  const child = spawn('/usr/sbin/haproxy', ['-db', '-f', file], { stdio: ['ignore', 'pipe', 'pipe'] })
  const haproxy = { redisPort, milvusPort, log: '', stop: () => endProcess(child) }
  for (const stream of [child.stdout, child.stderr])
    stream.on('data', (chunk) => (haproxy.log += String(chunk)))
  while (!(await isListening(milvusPort))) {
    assert.equal(child.exitCode, null, haproxy.log)
    await sleep(20)
  }
  return haproxy
}
