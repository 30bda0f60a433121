/** One host of the Milvus failover client: an SDK client, its handshake and its gRPC channels. */
import type * as Sdk from '@zilliz/milvus2-sdk-node'
import type { HealthReport } from '../base/health-report.ts'
import type { Endpoint } from './host-health.ts'

export type Arguments = { readonly timeout?: number; readonly [name: string]: unknown }
export type Method = (this: unknown, data?: Arguments | Arguments[], ...rest: unknown[]) => Promise<unknown>

type SdkModule = Pick<typeof Sdk, 'MilvusClient' | 'promisify'>

/** A probe's timeout, as a multiple of `attemptTimeoutMs`. */
const PROBE_TIMEOUT_FACTOR = 5
/** How grpc-js describes a call that timed out while its channel was still connecting. */
const STILL_CONNECTING = /^Deadline exceeded .*Waiting for LB pick/

export class MilvusHost implements Endpoint {
  readonly name: string
  readonly sdk: Sdk.MilvusClient
  readonly #module: SdkModule
  readonly #probeTimeoutMs: number
  #connected: Promise<unknown> | null = null
  #isClosed = false

  constructor(name: string, sdk: Sdk.MilvusClient, module: SdkModule, attemptTimeoutMs: number) {
    this.name = name
    this.sdk = sdk
    this.#module = module
    this.#probeTimeoutMs = PROBE_TIMEOUT_FACTOR * attemptTimeoutMs
  }

  /** The SDK caches a failed handshake and fails all later calls with its error, so this method repeats the handshake. */
  connect(): Promise<unknown> {
    this.#connected ??= this.#replaceStuckChannels(() => {
      this.sdk.connect(this.#module.MilvusClient.sdkInfo.version)
      return this.sdk.connectPromise
    }).catch((error: unknown) => {
      this.#connected = null
      throw error
    })
    return this.#connected
  }

  invoke(method: string, data: Parameters<Method>[0], rest: readonly unknown[] = []): Promise<unknown> {
    const run = (this.sdk as unknown as Record<string, Method>)[method] as Method
    return this.#replaceStuckChannels(() => run.call(this.sdk, data, ...rest))
  }

  async probe(withinMs: number): Promise<HealthReport | null> {
    const { status } = await this.ping(this.#probeTimeoutMs, { client_request_id: `report:${withinMs}` })
    const report = status.extra_info?.['report'] as string | undefined
    return report === undefined ? null : (JSON.parse(report) as HealthReport)
  }

  /** Calls ListDatabases directly, because the SDK's method would drop the request ID that asks for a health report. */
  async ping(timeout: number, request: Arguments = {}): Promise<Sdk.ListDatabasesResponse> {
    await this.connect()
    const reply = (await this.#replaceStuckChannels(() =>
      this.#module.promisify(this.sdk.channelPool, 'ListDatabases', request, timeout),
    )) as Sdk.ListDatabasesResponse
    if (reply.status.error_code !== 'Success') throw new Error(reply.status.reason)
    return reply
  }

  /** Clears the SDK client's schema cache, which the SDK invalidates only for changes made through that client. */
  forgetSchemas(): void {
    ;(this.sdk as unknown as { collectionInfoCache: { clear(): void } }).collectionInfoCache.clear()
  }

  close(): Promise<unknown> {
    this.#isClosed = true
    return this.sdk.closeConnection()
  }

  /**
   * grpc-js has no connect timeout, and does not resolve a name again while it is connecting. An old address that drops packets
   * would hold the channels for minutes, so they are replaced with new ones, which resolve the name.
   */
  async #replaceStuckChannels<Result>(call: () => Promise<Result>): Promise<Result> {
    const pool = this.sdk.channelPool
    try {
      return await call()
    } catch (error) {
      const isStuck = STILL_CONNECTING.test((error as { details?: string } | null)?.details ?? '')
      if (isStuck && !this.#isClosed && this.sdk.channelPool === pool) {
        this.sdk.channelPool = (
          this.sdk as unknown as { createChannelPool(): typeof pool }
        ).createChannelPool()
        void pool.drain().then(() => pool.clear())
      }
      throw error
    }
  }
}
