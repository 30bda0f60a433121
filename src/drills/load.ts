/**
 * The load of a drill: callers on `connect()` handles, and an audit of the writes that they have had acknowledged. A subclass supplies
 * the calls, and the check of their results.
 */
import type { Database } from '../api/api.ts'
import { connectDatabase } from '../library/remote/connect.ts'
import { Callers } from './callers.ts'
import type { Audit } from './drill-plan.ts'

export abstract class Load implements AsyncDisposable {
  readonly callers: Callers
  readonly #handles: Database[] = []

  constructor({ thinkMs }: { thinkMs?: number } = {}) {
    this.callers = new Callers(thinkMs)
  }

  /** Counts the acknowledged writes that are lost or duplicated. */
  protected abstract check(db: Database): Promise<Audit>

  /** Opens a handle that is closed with the load. */
  protected async connect(url: string, internals?: Parameters<typeof connectDatabase>[2]): Promise<Database> {
    const db = await connectDatabase(url, {}, internals)
    this.#handles.push(db)
    return db
  }

  /** Starts one caller for each kind of call. */
  protected repeat(calls: Readonly<Record<string, () => Promise<unknown>>>): void {
    for (const [kind, call] of Object.entries(calls)) this.callers.add(() => this.callers.time(kind, call))
  }

  /** Runs the check on a new handle for each URL, and returns the worst counts. Drain the callers first. */
  async audit(urls: readonly string[]): Promise<Audit> {
    let [lostWrites, doubledWrites] = [0, 0]
    for (const url of urls) {
      await using db = await connectDatabase(url, {})
      const audit = await this.check(db)
      lostWrites = Math.max(lostWrites, audit.lostWrites)
      doubledWrites = Math.max(doubledWrites, audit.doubledWrites)
    }
    return { lostWrites, doubledWrites }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.callers.close()
    await Promise.all(this.#handles.splice(0).map((db) => db.close()))
  }
}
