/** Runs long scripts in a worker thread, on Node.js versions without JSPI. Each call costs two thread switches. */
import { MessageChannel, Worker } from 'node:worker_threads'
import type { BackgroundHost, LuaJob, LuaOutcome, LuaValue } from '../../env/lua.ts'
import { workerUrl } from '../worker-url.ts'
import type { FromLuaWorker, LuaWorkerData } from './lua-worker.ts'

type Task = {
  readonly host: BackgroundHost
  readonly resolve: (outcome: LuaOutcome) => void
  readonly reject: (error: unknown) => void
}

export class LuaThread {
  readonly #worker: Worker
  readonly #channel = new MessageChannel()
  readonly #signal = new Int32Array(new SharedArrayBuffer(4))
  #task: Task | null = null
  isClosed = false

  constructor() {
    const workerData: LuaWorkerData = { replies: this.#channel.port2, signal: this.#signal }
    const url = workerUrl(import.meta.url, 'lua-worker')
    this.#worker = new Worker(url, { workerData, transferList: [workerData.replies] })
    this.#worker.on('message', (message: FromLuaWorker) => this.#receive(message))
    this.#worker.on('error', (error: Error) => this.close({ kind: 'crashed', reason: error.message }))
    this.#worker.unref()
  }

  run(job: LuaJob, host: Task['host']): Promise<LuaOutcome> {
    return new Promise((resolve, reject) => {
      this.#task = { host, resolve, reject }
      this.#worker.ref()
      this.#worker.postMessage(job)
    })
  }

  close(outcome: LuaOutcome = { kind: 'stopped' }): void {
    this.isClosed = true
    this.#finish(outcome)
    this.#channel.port1.close()
    void this.#worker.terminate()
  }

  #finish(outcome: LuaOutcome): void {
    this.#task?.resolve(outcome)
    this.#task = null
    this.#worker.unref()
  }

  #receive(message: FromLuaWorker): void {
    const task = this.#task
    if (task === null) return
    if (message.kind === 'outcome') this.#finish(message.outcome)
    else if (message.kind === 'log') task.host.log(message.level, message.message)
    else
      new Promise<LuaValue>((resolve) => resolve(task.host.call(message.args))).then(
        (reply) => this.#reply(reply),
        (error: unknown) => {
          task.reject(error)
          this.close()
        },
      )
  }

  #reply(reply: LuaValue): void {
    this.#channel.port1.postMessage(reply)
    Atomics.store(this.#signal, 0, 1)
    Atomics.notify(this.#signal, 0)
  }
}
