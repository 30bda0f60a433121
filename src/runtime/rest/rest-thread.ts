/**
 * Translates REST requests in a worker thread, because parsing or printing 64 MiB of JSON takes seconds and would stall Raft.
 *
 * Failure model: if the worker dies, its requests are rejected and the next request starts a new one.
 */
import { Worker } from 'node:worker_threads'
import { WORKER_LIMITS } from '../../env-node/worker-limits.ts'
import { workerUrl } from '../../env-node/worker-url.ts'
import { RestCode, RestError } from '../../milvus/rest/rest-error.ts'
import type { RestRequest, Rpc } from '../../milvus/rest/translate-request.ts'
import type { FromRestWorker, ToRestWorker } from './rest-worker.ts'

type Body = Uint8Array<ArrayBuffer>
type OpenRequest = PromiseWithResolvers<Body> & { readonly rpc: Rpc }

export class RestThread {
  readonly #routes = Promise.withResolvers<readonly string[]>()
  readonly #open = new Map<number, OpenRequest>()
  #worker: Worker | null = this.#start()
  #nextId = 0

  /** The paths that the worker serves. */
  get routes(): Promise<readonly string[]> {
    return this.#routes.promise
  }

  /** Takes ownership of the request's body. `rpc` rejects only with a `RestError`. */
  translate(request: RestRequest & { readonly body: Body }, rpc: Rpc): Promise<Body> {
    const id = this.#nextId++
    const open = { ...Promise.withResolvers<Body>(), rpc }
    this.#open.set(id, open)
    this.#worker ??= this.#start()
    this.#worker.postMessage({ kind: 'request', id, request } satisfies ToRestWorker, [request.body.buffer])
    return open.promise
  }

  async close(): Promise<void> {
    await this.#worker?.terminate()
  }

  #start(): Worker {
    const worker = new Worker(workerUrl(import.meta.url, 'rest-worker'), {
      name: 'holdfast-rest',
      execArgv: [],
      resourceLimits: WORKER_LIMITS,
    })
    let cause: unknown
    worker.on('message', (message: FromRestWorker) => this.#receive(worker, message))
    worker.on('error', (error) => {
      cause = error
    })
    worker.on('exit', () => {
      const error = new Error('the REST worker thread exited', { cause })
      this.#worker = null
      this.#routes.reject(error)
      for (const { reject } of this.#open.values()) reject(error)
      this.#open.clear()
    })
    return worker
  }

  #receive(worker: Worker, message: FromRestWorker): void {
    if (message.kind === 'ready') return this.#routes.resolve(message.routes)
    const open = this.#open.get(message.id)
    if (message.kind === 'rpc') return void this.#call(worker, message, open)
    this.#open.delete(message.id)
    if (message.kind === 'response') open?.resolve(message.body)
    else if (message.kind === 'bug') open?.reject(message.error)
    else open?.reject(new RestError(message.failure.code, message.failure.message, message.failure.status))
  }

  async #call(
    worker: Worker,
    { rpcId, method, request }: Extract<FromRestWorker, { readonly kind: 'rpc' }>,
    open: OpenRequest | undefined,
  ): Promise<void> {
    const post = (message: ToRestWorker): void => worker.postMessage(message)
    try {
      if (open === undefined) throw new RestError(RestCode.internal, 'the request has already failed')
      post({ kind: 'reply', rpcId, reply: await open.rpc(method, request) })
    } catch (error) {
      // Any other error, such as a reply that cannot be cloned, is a bug. Reject the request with it, so that the caller logs it.
      if (!(error instanceof RestError)) open?.reject(error)
      const { status, code, message } =
        error instanceof RestError ? error : new RestError(RestCode.internal, '')
      post({ kind: 'failure', rpcId, failure: { status, code, message } })
    }
  }
}
