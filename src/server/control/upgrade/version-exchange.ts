/**
 * The peer request `versions`: a member reports its version range and its hold, after changing the hold if asked to.
 *
 *   request  = action u8 (0 report, 1 hold, 2 release), version varint
 *              (to hold; in a report, the sender's minimum, or 0 up to release 0.11.0)
 *   response = min varint, max varint, hold varint (0: none), failed u8 (1: the change could not be stored)
 *
 * Readers ignore trailing bytes, so a later release can append fields. The first release refuses the request, as it does any
 * unknown kind, and that refusal identifies it.
 */

import { type ByteReader, MalformedBytes } from '../../../base/byte-reader.ts'
import type { ByteWriter } from '../../../base/byte-writer.ts'
import {
  CLUSTER_VERSION_MIN,
  FIRST_RELEASE_VERSIONS,
  type VersionRange,
} from '../../../base/format-versions.ts'
import type { ReplicaId } from '../../../base/ids.ts'
import type { Clock } from '../../../env/clock.ts'
import { RequestKind } from '../../../replica/transport/request-kinds.ts'
import { timedRequest } from '../../../replica/transport/timed-request.ts'
import type { Transport } from '../../../replica/transport/transport.ts'

const ACTIONS = ['report', 'hold', 'release'] as const
const TIMEOUT_MS = 3_000

export type VersionRequest = { readonly action: (typeof ACTIONS)[number]; readonly version: number }
export type VersionReport = {
  readonly supported: VersionRange
  readonly hold: number | null
  readonly hasFailed: boolean
}

export const REPORT: VersionRequest = { action: 'report', version: CLUSTER_VERSION_MIN }

const FIRST_RELEASE: VersionReport = { supported: FIRST_RELEASE_VERSIONS, hold: null, hasFailed: false }

export function serveVersions(
  transport: Transport,
  answer: (request: VersionRequest) => Promise<VersionReport>,
): void {
  transport.handle(RequestKind.versions, (from, body, respond) => {
    const action = ACTIONS[body.u8()]
    if (action === undefined) throw new MalformedBytes('unknown action in a versions request')
    const version = body.varint()
    if (from === null) respond(null)
    else void answer({ action, version }).then((report) => respond((writer) => writeReport(writer, report)))
  })
}

/** Null: the peer is unreachable. */
export function requestVersions(
  { transport, clock }: { readonly transport: Transport; readonly clock: Clock },
  peer: ReplicaId,
  { action, version }: VersionRequest,
): Promise<VersionReport | null> {
  if (!transport.isConnected(peer)) return Promise.resolve(null)
  return timedRequest({ transport, clock }, peer, {
    kind: RequestKind.versions,
    write: (writer) => {
      writer.u8(ACTIONS.indexOf(action))
      writer.varint(version)
    },
    read: (body) => {
      if (body !== null) return readReport(body)
      return transport.isConnected(peer) ? FIRST_RELEASE : null
    },
    timeoutMs: TIMEOUT_MS,
    timeoutResult: null,
  })
}

function writeReport(writer: ByteWriter, { supported, hold, hasFailed }: VersionReport): void {
  writer.varint(supported.min)
  writer.varint(supported.max)
  writer.varint(hold ?? 0)
  writer.u8(hasFailed ? 1 : 0)
}

function readReport(reader: ByteReader): VersionReport {
  const supported = { min: reader.varint(), max: reader.varint() }
  return { supported, hold: reader.varint() || null, hasFailed: reader.u8() === 1 }
}
