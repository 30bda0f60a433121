/** The files in a standby's data directory, through which `backup promote` talks to it. */
import type { NodeId } from '../../base/ids.ts'

/** Requests the promotion. It is empty, or names the history to promote. The standby deletes it when it has an outcome. */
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

export type Promotion = { readonly reachedMs: number; readonly warnings: string }

/** The content of `STANDBY_FILE`. Release 0.4 writes none. */
export type StandbyRecord = Followed & {
  readonly promotion?: Promotion
  /** Why the latest promotion was refused. */
  readonly refusal?: string
}
