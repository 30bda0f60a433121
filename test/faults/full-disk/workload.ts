/** The operations of a full-disk run on one kind of data. Data is written in numbered items, whose content follows from the number. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { SmallNode } from './small-node.ts'

export type Deletion = {
  readonly name: string
  /** Returns the items that remain. */
  readonly run: (items: readonly number[]) => Promise<readonly number[]>
}

export interface Workload {
  readonly itemBytes: number
  readonly deletions: readonly Deletion[]
  connect(node: SmallNode): Promise<void>
  /** Idempotent. Rejects with the server's message. */
  write(item: number): Promise<void>
  /** Asserts that exactly these items exist, and checks the content of a sample. */
  verify(items: readonly number[]): Promise<void>
  /** Removes an item whose write may have been applied. */
  remove(item: number): Promise<void>
  close(): Promise<void>
}

const ELECTION_ERRORS = /noLeader|outcomeUnknown|groupUnavailable|notLeader/
const ATTEMPTS_MAX = 20

/** Retries an idempotent request that failed because of a leader election. Any other error, such as `overloaded`, is thrown. */
export async function acrossElections<Result>(request: () => Promise<Result>): Promise<Result> {
  for (let attempt = 1; ; attempt++) {
    try {
      return await request()
    } catch (error) {
      if (attempt === ATTEMPTS_MAX || !ELECTION_ERRORS.test(String(error))) throw error
      await sleep(200)
    }
  }
}

export function sampleOf(items: readonly number[]): readonly number[] {
  return items.filter((_, at) => at % Math.ceil(items.length / 20) === 0 || at === items.length - 1)
}
