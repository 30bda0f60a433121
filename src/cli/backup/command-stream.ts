/** Pipelines commands to one node, one batch at a time. Any error reply fails the batch. */
import type { Socket } from 'node:net'
import { storageError } from '../../base/errors/errors.ts'
import { openSocket } from '../../env-node/tls-client.ts'
import { showAddress } from '../../runtime/options/value-kinds.ts'
import type { NodeTarget } from '../ask-node.ts'
import { ReplyCounter } from '../bench/reply-counter.ts'

const ANSWER_TIMEOUT_MS = 60_000

export class CommandStream {
  readonly #socket: Socket
  readonly #where: string
  readonly #replies = new ReplyCounter()
  #missing = 0
  #settle: { readonly resolve: () => void; readonly reject: (error: Error) => void } | null = null
  #failure: Error | null = null

  constructor({ address, tls }: NodeTarget) {
    this.#where = showAddress(address)
    this.#socket = openSocket({ host: address.host, port: address.port }, tls)
    this.#socket.setTimeout(ANSWER_TIMEOUT_MS, () => this.#fail(new Error('timed out')))
    this.#socket.on('error', (error) => this.#fail(error))
    this.#socket.on('close', () => this.#fail(new Error('the connection was closed')))
    this.#socket.on('data', (chunk) => this.#receive(chunk as Buffer))
  }

  /** Resolves when every command has a reply. */
  send(commands: readonly (readonly string[])[]): Promise<void> {
    return new Promise((resolve, reject) => {
      if (this.#failure !== null) return reject(this.#failure)
      if (commands.length === 0) return resolve()
      this.#settle = { resolve, reject }
      this.#missing = commands.length
      this.#socket.write(commands.map(encode).join(''), 'latin1')
    })
  }

  close(): void {
    this.#socket.destroy()
  }

  #receive(chunk: Buffer): void {
    this.#missing -= this.#replies.receive(chunk, chunk.length)
    const { firstError } = this.#replies
    if (firstError !== null) this.#fail(new Error(firstError))
    else if (this.#missing === 0) this.#settle?.resolve()
  }

  #fail(cause: Error): void {
    this.#failure ??= storageError('connectionLost', {
      message: `writing to the node at ${this.#where} failed: ${cause.message}`,
      cause,
      hint: 'Run the command again: it overwrites the keys already restored.',
    })
    this.#settle?.reject(this.#failure)
  }
}

/** One char is one byte. */
function encode(words: readonly string[]): string {
  return `*${words.length}\r\n${words.map((word) => `$${word.length}\r\n${word}\r\n`).join('')}`
}
