/**
 * A client that behaves like eRaft's own (shardkv and shardctrler of github.com/eraft-io/eraft at 2adc7da). A command
 * keeps its number and is retried at each server in turn until it is answered. The controller is queried again if no
 * server of the group responds. It uses the product's .proto files and grpc-js.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { type Client, credentials, loadPackageDefinition, type ServiceClientConstructor } from '@grpc/grpc-js'
import { loadSync } from '@grpc/proto-loader'

const EXECUTE_TIMEOUT_MS = 500
const PAUSE_MS = 100
const SHARDS = 10

export type ClerkConfig = {
  readonly num: string
  readonly shards: readonly number[]
  readonly groups: Readonly<Record<string, { readonly servers: readonly string[] }>>
}
type Response = { readonly err: string; readonly value?: string; readonly config?: ClerkConfig | null }

type Service = 'shardkvpb.ShardKVService' | 'shardctrlerpb.ShardCtrlerService' | 'kvraftpb.KVService'

const services = new Map<Service, ServiceClientConstructor>()

function serviceOf(name: Service): ServiceClientConstructor {
  const known = services.get(name)
  if (known !== undefined) return known
  const [folder = '', service = ''] = name.split('.')
  const file = fileURLToPath(new URL(`../../protocols/${folder.replace(/pb$/, '')}.proto`, import.meta.url))
  const loaded = loadPackageDefinition(loadSync(file, { keepCase: true, longs: String, defaults: true }))
  const found = (loaded[folder] as Record<string, ServiceClientConstructor>)[
    service
  ] as ServiceClientConstructor
  services.set(name, found)
  return found
}

export class EraftClerk {
  readonly #controllers: readonly string[]
  readonly #clientId: string
  readonly #clients = new Map<string, Client>()
  #controller = 0
  #commandId = 0
  #config: ClerkConfig | null = null
  readonly #servers = new Map<number, number>()

  constructor(controllers: readonly string[], clientId: string) {
    this.#controllers = controllers
    this.#clientId = clientId
  }

  get(key: string): Promise<string> {
    return this.#command({ key, value: '', op: 'GET' })
  }

  async put(key: string, value: string): Promise<void> {
    await this.#command({ key, value, op: 'PUT' })
  }

  async append(key: string, value: string): Promise<void> {
    await this.#command({ key, value, op: 'APPEND' })
  }

  async configure(request: object): Promise<Response> {
    const whole = { ...request, client_id: this.#clientId, command_id: this.#commandId }
    for (;;) {
      const server = this.#controllers[this.#controller] as string
      const response = await this.call('shardctrlerpb.ShardCtrlerService', server, 'Command', whole)
      if (response !== null && response.err !== 'ErrWrongLeader' && response.err !== 'ErrTimeout')
        return response
      this.#controller = (this.#controller + 1) % this.#controllers.length
    }
  }

  async query(num = -1): Promise<ClerkConfig> {
    return (await this.configure({ num, op: 'QUERY' })).config as ClerkConfig
  }

  /** Returns null on an error or a timeout. */
  call(service: Service, server: string, method: string, request: object): Promise<Response | null> {
    const name = `${service} ${server}`
    let client = this.#clients.get(name)
    if (client === undefined) {
      client = new (serviceOf(service))(server, credentials.createInsecure())
      this.#clients.set(name, client)
    }
    const ask = (client as unknown as Record<string, (...given: readonly unknown[]) => void>)[method]
    return new Promise((resolve) => {
      const deadline = new Date(Date.now() + EXECUTE_TIMEOUT_MS)
      ask?.call(client, request, { deadline }, (error: Error | null, response?: Response) =>
        resolve(error === null ? (response ?? null) : null),
      )
    })
  }

  close(): void {
    for (const client of this.#clients.values()) client.close()
  }

  async #command(request: {
    readonly key: string
    readonly value: string
    readonly op: string
  }): Promise<string> {
    const whole = { ...request, client_id: this.#clientId, command_id: this.#commandId }
    const shard = (Buffer.from(request.key)[0] ?? 0) % SHARDS
    for (;;) {
      this.#config ??= await this.query()
      const gid = this.#config.shards[shard] ?? 0
      const servers = this.#config.groups[gid]?.servers ?? []
      const response = await this.#askGroup(gid, servers, whole)
      if (response !== null) {
        this.#commandId += 1
        return response.value ?? ''
      }
      await sleep(PAUSE_MS)
      this.#config = null
    }
  }

  /** Returns null if no server answered, or if it is the wrong group. */
  async #askGroup(gid: number, servers: readonly string[], request: object): Promise<Response | null> {
    const first = this.#servers.get(gid) ?? 0
    for (let step = 0; step < servers.length; step++) {
      const at = (first + step) % servers.length
      const response = await this.call('shardkvpb.ShardKVService', servers[at] as string, 'Command', request)
      if (response?.err === 'OK' || response?.err === 'ErrNoKey') {
        this.#servers.set(gid, at)
        return response
      }
      if (response?.err === 'ErrWrongGroup') return null
    }
    return null
  }
}
