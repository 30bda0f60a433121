/** A real node and the `holdfast backup` commands, for the benchmarks of transfers. */
import { execFile } from 'node:child_process'
import { randomBytes } from 'node:crypto'
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { connect, type Database } from '../../src/index.ts'
import { NodeProcess } from '../../test/faults/nemesis/node-process.ts'
import { MAIN } from '../../test/support/cli-main.ts'

const NODE_ID = 'bench'
const ANY_PORTS = ['redis', 'http', 'peer', 'milvus'].map((name) => `--${name}-port=0`)
const BATCH_VALUES = 500
const VALUE_BYTES = 10_000

/** Removed when the process exits. */
export const SCRATCH: string = mkdtempSync(join(tmpdir(), 'holdfast-transfers-'))
process.on('exit', () => rmSync(SCRATCH, { recursive: true, force: true, maxRetries: 10 }))
export const DATA_DIRECTORY: string = join(SCRATCH, 'data')

export type S3Server = { readonly endpoint: string; readonly account: string; readonly secret: string }

export class BackupNode {
  readonly #environment: Readonly<Record<string, string>>
  readonly #process: NodeProcess

  constructor({ endpoint, account, secret }: S3Server) {
    this.#environment = {
      AWS_ACCESS_KEY_ID: account,
      AWS_SECRET_ACCESS_KEY: secret,
      AWS_EC2_METADATA_DISABLED: 'true',
    }
    this.#process = new NodeProcess({
      id: NODE_ID,
      directory: DATA_DIRECTORY,
      flags: [...ANY_PORTS, `--backup-endpoint=${endpoint}`],
      environment: this.#environment,
    })
  }

  get pid(): number {
    return this.#process.pid
  }

  start(): Promise<void> {
    return this.#process.start()
  }

  async stop(): Promise<void> {
    await this.#process.terminate()
  }

  async withDatabase(use: (db: Database) => Promise<void>): Promise<void> {
    const { host, port } = this.#process.redis
    const db = await connect(`holdfast://${host}:${port}`)
    try {
      await use(db)
    } finally {
      await db.close()
    }
  }

  /** Returns the elapsed seconds. */
  backUp(url: string): Promise<number> {
    return this.#time('backup', 'create', '--full', '--to', url, '--data-dir', DATA_DIRECTORY)
  }

  /** Restores into a scratch directory, and returns the elapsed seconds. */
  async restore(url: string): Promise<number> {
    const directory = join(SCRATCH, 'restored')
    const seconds = await this.#time(
      'backup',
      'restore',
      '--from',
      url,
      '--data-dir',
      directory,
      '--node-id',
      NODE_ID,
    )
    rmSync(directory, { recursive: true })
    return seconds
  }

  async #time(...words: string[]): Promise<number> {
    const startMs = performance.now()
    const env = { ...process.env, ...this.#environment }
    await promisify(execFile)(process.execPath, [MAIN, ...words], { env })
    return (performance.now() - startMs) / 1_000
  }
}

/** Writes keys with incompressible values. */
export async function writeRandomKeys(db: Database, bytes: number): Promise<void> {
  const count = Math.ceil(bytes / VALUE_BYTES)
  for (let first = 0; first < count; first += BATCH_VALUES) {
    const length = Math.min(BATCH_VALUES, count - first)
    await Promise.all(
      Array.from({ length }, (_, at) => db.keys.set(`key:${first + at}`, randomBytes(VALUE_BYTES))),
    )
  }
}
