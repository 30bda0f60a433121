/** A single Holdfast node on free ports, which can be restarted on the same directory. */
import assert from 'node:assert/strict'
import { join } from 'node:path'
import { readEndpoints } from '../../src/runtime/endpoints-file.ts'
import { NodeProcess } from '../../test/faults/nemesis/node-process.ts'

const ANY_PORTS = ['redis', 'http', 'peer', 'milvus'].map((name) => `--${name}-port=0`)

export class BenchNode {
  readonly #node: NodeProcess

  /** `profiles`: a directory for profiles of its threads. `program`: the entry point of another checkout. */
  constructor(
    directory: string,
    profiles: string | undefined,
    program?: string,
    variables: Readonly<Record<string, string>> = {},
  ) {
    const environment =
      profiles === undefined ? {} : { NODE_OPTIONS: `--cpu-prof --cpu-prof-dir=${profiles}` }
    this.#node = new NodeProcess({
      id: 'n1',
      directory: join(directory, 'holdfast'),
      flags: ANY_PORTS,
      environment: { ...environment, ...variables },
      ...(program === undefined ? {} : { program }),
    })
  }

  get pid(): number {
    return this.#node.pid
  }

  get redisAddress(): string {
    return `${this.#node.redis.host}:${this.#node.redis.port}`
  }

  /** Returns the Milvus address. */
  async start(): Promise<string> {
    await this.#node.start()
    const endpoints = await readEndpoints(this.#node.directory)
    const address = endpoints?.milvus ?? assert.fail('a node that serves collections')
    return `${address.host}:${address.port}`
  }

  async stop(): Promise<void> {
    if (this.#node.isRunning) await this.#node.terminate()
  }
}
