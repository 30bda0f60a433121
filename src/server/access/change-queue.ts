/** Runs changes of users one at a time, in the order of their arrival. */
import { storageError } from '../../base/errors/errors.ts'

export const PENDING_CHANGES_MAX = 256

export class ChangeQueue {
  #last: Promise<unknown> = Promise.resolve()
  #pending = 0

  /** Throws `overloaded` if the queue is full. */
  run<Result>(job: () => Promise<Result>): Promise<Result> {
    if (this.#pending >= PENDING_CHANGES_MAX)
      throw storageError('overloaded', {
        message: `the limit is ${PENDING_CHANGES_MAX} waiting changes of users`,
      })
    this.#pending += 1
    const result = this.#last.then(job)
    const release = (): void => {
      this.#pending -= 1
    }
    this.#last = result.then(release, release)
    return result
  }
}
