/**
 * Treats a request as complete after its first message, even if the client has not half-closed. grpc-js waits for the
 * half-close, but Go servers do not, and the Milvus Node.js client omits it on retries.
 *
 * A call is authenticated from its headers. The request of a refused call is neither buffered nor decompressed.
 */
import assert from 'node:assert/strict'
import { type Metadata, ServerInterceptingCall, type ServerInterceptor, status } from '@grpc/grpc-js'
import { CallState } from './grpc-call-state.ts'
import { CallLimits } from './limits/grpc-limits.ts'

/** A property, because a WeakMap entry for each call adds work to every garbage collection. */
const STATE = Symbol('call state')
type CallMetadata = Metadata & { [STATE]?: CallState }

type Listener = Parameters<ServerInterceptingCall['start']>[0]

export type Refusal =
  | { readonly reply: object }
  | { readonly failure: { readonly code: status; readonly details: string } }

/** Null admits the call. The promise never rejects. */
type Admission = Refusal | null | Promise<Refusal | null>

/** `path` names the service and the method; `peer` is the client's `host:port`. */
export type Doorkeeper = (path: string, metadata: Metadata, peer: string) => Admission

class UnaryCall extends ServerInterceptingCall {
  readonly #refuse: (metadata: Metadata, peer: string) => Admission
  readonly #limits: CallLimits

  constructor(
    call: ConstructorParameters<typeof ServerInterceptingCall>[0],
    refuse: (metadata: Metadata, peer: string) => Admission,
  ) {
    super(call)
    this.#refuse = refuse
    this.#limits = new CallLimits(call)
  }

  override sendMessage(message: unknown, callback: () => void): void {
    super.sendMessage(message, callback)
    this.#limits.onReply()
  }

  override start(listener: Listener): void {
    const state = new CallState(this.getPeer())
    let isComplete = false
    const complete = (): void => {
      if (isComplete) return
      isComplete = true
      listener.onReceiveHalfClose()
    }
    super.start({
      onReceiveMetadata: (metadata) => {
        ;(metadata as CallMetadata)[STATE] = state
        // grpc-js delivers no message until the listener has received the metadata.
        const proceed = (refusal: Refusal | null): void => {
          if (state.signal.aborted) return
          if (refusal !== null) this.#end(refusal)
          else this.#limits.admit(() => listener.onReceiveMetadata(metadata))
        }
        const admission = this.#refuse(metadata, state.peer)
        if (admission instanceof Promise) void admission.then(proceed)
        else proceed(admission)
      },
      onReceiveMessage: (message) => {
        // Ignore further messages: the first one is already being answered.
        if (isComplete || !this.#limits.execute()) return
        listener.onReceiveMessage(message)
        complete()
      },
      // A half-close without a message is an error, which the server reports.
      onReceiveHalfClose: () => {
        state.onHalfClose()
        complete()
      },
      onCancel: () => {
        this.#limits.onEnd()
        state.onClose()
        listener.onCancel()
      },
    })
  }

  #end(refusal: Refusal): void {
    if ('failure' in refusal) this.sendStatus(refusal.failure)
    else this.sendMessage(refusal.reply, () => this.sendStatus({ code: status.OK, details: '' }))
  }
}

/** The metadata is the only object that an interceptor and a handler share. */
export function stateOfCall(metadata: Metadata): CallState {
  return (metadata as CallMetadata)[STATE] ?? assert.fail('every call passes the interceptor')
}

export function unaryCalls(doorkeeper: Doorkeeper): ServerInterceptor {
  return ({ path }, call) => new UnaryCall(call, (metadata, peer) => doorkeeper(path, metadata, peer))
}
