/** The files in a standby's data directory, through which `backup promote` talks to it. */
import type { NodeId } from '../../base/ids.ts'

/** Holds a `PromotionRequest`. The standby deletes it when it has an outcome. */
export const PROMOTE_FILE = 'promote'
export const STANDBY_FILE = 'standby.json'
export const FILE_POLL_MS = 25

export type Followed = {
  readonly url: string
  readonly keyFile: string | null
  readonly clusterId: string
  readonly nodeId: NodeId | null
  /** The other histories at the time when this one was chosen. Absent in release 0.5. */
  readonly dismissed?: readonly string[]
  /** `--cluster` chose the history, which also settles later ambiguities. */
  readonly isExplicit?: boolean
}

export type PromotionRequest = {
  /** The history to promote. */
  readonly cluster?: string | undefined
  readonly allowInconsistent?: boolean | undefined
}

const ALLOW_INCONSISTENT = 'allow-inconsistent'

/** The first line names the history, or is empty. A standby of an earlier release reads only such a line. */
export function formatRequest({ cluster = '', allowInconsistent }: PromotionRequest): string {
  return allowInconsistent === true ? `${cluster}\n${ALLOW_INCONSISTENT}` : cluster
}

export function parseRequest(text: string): PromotionRequest {
  const [cluster, option] = text.split('\n').map((line) => line.trim())
  return { cluster: cluster || undefined, allowInconsistent: option === ALLOW_INCONSISTENT }
}

export type Promotion = { readonly reachedMs: number; readonly warnings: string }

/** The content of `STANDBY_FILE`. Release 0.4 writes none. */
export type StandbyRecord = Followed & {
  readonly promotion?: Promotion
  /** Why the latest promotion was refused. */
  readonly refusal?: string
}
