/** The thread that translates REST requests. The RPCs themselves run on the node's event loop (rest-thread.ts). */

import assert from 'node:assert/strict'
import { parentPort } from 'node:worker_threads'
import { MEMORY_COSTS } from '../../base/memory-lease.ts'
import { UNLEASED_BYTES_MAX } from '../../base/memory-plan.ts'
import { nodeMemory } from '../../env-node/available-memory.ts'
import { RestError, type RestFailure } from '../../milvus/rest/rest-error.ts'
import type { SchemaCache } from '../../milvus/rest/route.ts'
import { type RestRequest, ROUTES, translateRequest } from '../../milvus/rest/translate-request.ts'
import { GarbageMeter } from '../../server/upkeep/space/garbage-meter.ts'

export type ToRestWorker =
  | { readonly kind: 'request'; readonly id: number; readonly request: RestRequest }
  | { readonly kind: 'reply'; readonly rpcId: number; readonly reply: unknown }
  | { readonly kind: 'failure'; readonly rpcId: number; readonly failure: RestFailure }

export type FromRestWorker =
  | { readonly kind: 'ready'; readonly routes: readonly string[] }
  | {
      readonly kind: 'rpc'
      readonly id: number
      readonly rpcId: number
      readonly method: string
      readonly request: object
    }
  | { readonly kind: 'response'; readonly id: number; readonly body: Uint8Array<ArrayBuffer> }
  | { readonly kind: 'failure'; readonly id: number; readonly failure: RestFailure }
  | { readonly kind: 'bug'; readonly id: number; readonly error: unknown }

const port = parentPort ?? assert.fail('this module runs in a worker thread')
const schemas: SchemaCache = new Map()
const waiting = new Map<number, PromiseWithResolvers<unknown>>()
const garbage = new GarbageMeter(nodeMemory)
let nextRpcId = 0

function countGarbage(jsonBytes: number): void {
  if (jsonBytes > UNLEASED_BYTES_MAX) setImmediate(() => garbage.add(jsonBytes * MEMORY_COSTS.rest.request))
}

function post(message: FromRestWorker): void {
  if (message.kind === 'response') countGarbage(message.body.length)
  port.postMessage(message, message.kind === 'response' ? [message.body.buffer] : [])
}

async function translate(id: number, request: RestRequest): Promise<void> {
  const rpc = (method: string, message: object): Promise<unknown> => {
    const rpcId = nextRpcId++
    post({ kind: 'rpc', id, rpcId, method, request: message })
    const pending = Promise.withResolvers<unknown>()
    waiting.set(rpcId, pending)
    return pending.promise
  }
  try {
    post({
      kind: 'response',
      id,
      body: new TextEncoder().encode(await translateRequest(request, rpc, schemas)),
    })
  } catch (error) {
    if (!(error instanceof RestError)) return post({ kind: 'bug', id, error })
    post({ kind: 'failure', id, failure: { status: error.status, code: error.code, message: error.message } })
  } finally {
    countGarbage(request.body.length)
  }
}

port.on('message', (message: ToRestWorker) => {
  if (message.kind === 'request') return void translate(message.id, message.request)
  const pending = waiting.get(message.rpcId)
  waiting.delete(message.rpcId)
  if (message.kind === 'reply') pending?.resolve(message.reply)
  else pending?.reject(new RestError(message.failure.code, message.failure.message, message.failure.status))
})
post({ kind: 'ready', routes: Object.keys(ROUTES) })
