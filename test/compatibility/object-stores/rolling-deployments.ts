/** Deploys deployed-application.ts as a container host does: it starts the new instance, and stops the old one once that serves. */
import assert from 'node:assert/strict'
import { type ChildProcess, fork } from 'node:child_process'
import { once } from 'node:events'
import { rm } from 'node:fs/promises'
import { join } from 'node:path'
import { CreateBucketCommand, S3Client } from '@aws-sdk/client-s3'
import type { Report } from './deployed-application.ts'
import type { TestServer } from './servers.ts'

type Acknowledged = Extract<Report, { kind: 'acknowledged' }>

export type Deployment = {
  /** From the last write of the old instance to the first of the new one. Null for the first deployment. */
  readonly pauseMs: number | null
  readonly keys: number
}

/** Creates the bucket, and gives this process and its children the server's credentials. */
export async function prepareBucket(
  { endpoint, account, secret }: TestServer,
  bucket: string,
): Promise<void> {
  Object.assign(process.env, {
    AWS_ACCESS_KEY_ID: account,
    AWS_SECRET_ACCESS_KEY: secret,
    AWS_REGION: 'us-east-1',
    AWS_EC2_METADATA_DISABLED: 'true',
  })
  const credentials = { accessKeyId: account, secretAccessKey: secret }
  const client = new S3Client({ endpoint, region: 'us-east-1', forcePathStyle: true, credentials })
  await client.send(new CreateBucketCommand({ Bucket: bucket })).finally(() => client.destroy())
}

export class Deployments {
  /** Covers all instances. */
  readonly acknowledged: Acknowledged[] = []
  readonly refusals = new Set<string>()
  readonly #root: string
  readonly #url: string
  readonly #running = new Map<ChildProcess, string>()
  #count = 0

  constructor(root: string, url: string) {
    this.#root = root
    this.#url = url
  }

  /** Fails unless the new instance starts, and has every write that its predecessors acknowledged. */
  async deploy(): Promise<Deployment> {
    const name = `instance${this.#count++}`
    const directory = join(this.#root, name)
    const previous = [...this.#running.keys()]
    const child = fork(new URL('deployed-application.ts', import.meta.url), [directory, this.#url, name])
    this.#running.set(child, directory)
    const serving = Promise.withResolvers<Extract<Report, { kind: 'serving' }>>()
    const written = Promise.withResolvers<Acknowledged>()
    child.on('message', (report: Report) => {
      if (report.kind === 'serving') serving.resolve(report)
      else if (report.kind === 'refused') this.refusals.add(report.code)
      else {
        this.acknowledged.push(report)
        written.resolve(report)
      }
    })
    child.on('exit', (code) => written.reject(new Error(`${name} exited with ${code}`)))
    const [first, { rows, keys }] = await Promise.all([written.promise, serving.promise])
    for (const old of previous) await this.#stop(old)
    const names = new Map(rows)
    const earlier = this.acknowledged.filter((one) => !one.name.startsWith(`${name}-`))
    for (const write of earlier) assert.equal(names.get(write.id), write.name, `${name} lacks a write`)
    const lastMs = earlier.reduce((latest, { timeMs }) => Math.max(latest, timeMs), 0)
    assert(lastMs <= first.timeMs, 'two instances acknowledged writes at the same time')
    return { pauseMs: lastMs === 0 ? null : first.timeMs - lastMs, keys }
  }

  /** Kills the instances that still run. */
  async end(): Promise<void> {
    for (const child of this.#running.keys()) if (child.kill('SIGKILL')) await once(child, 'exit')
  }

  async #stop(child: ChildProcess): Promise<void> {
    const closed = once(child, 'close')
    child.kill('SIGTERM')
    assert.deepEqual(await closed, [0, null], 'the replaced instance stops without an error')
    await rm(this.#running.get(child) as string, { recursive: true })
    this.#running.delete(child)
  }
}
