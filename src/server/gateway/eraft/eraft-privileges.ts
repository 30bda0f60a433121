/**
 * What each eRaft RPC lets its caller do. The protocol has no credentials, so no RPC can require a privilege: the port
 * is off by default. Unless forced, it binds to loopback, and a node with a password opens it only with client certificates.
 */
import type { EraftServices } from './eraft-services.ts'

type Declared = { readonly privilege: 'none'; readonly effect: string }

const open = (effect: string): Declared => ({ privilege: 'none', effect })

export const ERAFT_PRIVILEGES: {
  readonly [Service in keyof EraftServices]: Readonly<Record<keyof EraftServices[Service], Declared>>
} = {
  ShardKVService: {
    Command: open('Reads and writes keys with the prefix `{eraft:N}`'),
    GetShardsData: open('Reads those keys'),
    DeleteShardsData: open('None'),
    GetStatus: open('Describes the groups of the node'),
  },
  KVService: {
    Command: open('Reads and writes keys with the prefix `{eraft:N}`'),
    GetStatus: open('Describes a group of the node'),
  },
  ShardCtrlerService: {
    Command: open('Adds and removes groups, and moves slots'),
    GetStatus: open('Describes the control group replica'),
  },
}

export const ERAFT_WARNING =
  'eraft-port has no authentication, so the password and users do not apply to it: any client that reaches it can read and write eRaft keys, and add, remove and rebalance groups; restrict it with client-ca-file or a firewall'
