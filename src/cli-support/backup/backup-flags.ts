/** The parsed flags of the `holdfast backup` subcommands. */
import type { NodeFlags } from '../node-flags.ts'

export type StoreFlags = {
  readonly config?: string
  readonly from?: string
  readonly keyFile?: string
  readonly json?: true
}

export type CreateFlags = NodeFlags & { readonly to?: string; readonly full?: true }

export type DeleteFlags = StoreFlags & { readonly force?: true }

export type HistoryFlags = StoreFlags & { readonly cluster?: string; readonly limit: number }

export type VerifyFlags = StoreFlags & { readonly cluster?: string }

export type PromoteFlags = StoreFlags & {
  readonly cluster?: string
  readonly dataDir?: string
  readonly allowInconsistent?: true
}

export type RestoreFlags = StoreFlags &
  NodeFlags & {
    readonly name?: string
    readonly at?: string
    readonly ignoreClockSkew?: true
    readonly allowInconsistent?: true
    readonly cluster?: string
    readonly follow?: true
    readonly nodeId?: string
    readonly prefix?: string
    readonly table?: string
    readonly database?: string
    readonly to?: string
    readonly toDatabase?: string
    readonly replace?: true
    readonly allowSchemaChange?: true
    readonly wait?: boolean
  }

export type RestoreDrillFlags = StoreFlags &
  Pick<RestoreFlags, 'name' | 'at' | 'cluster'> & { readonly scratchDir?: string }
