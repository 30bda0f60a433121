/**
 * The peer request `report`, with which the node that serves the dashboard collects the status of the others. The request
 * has no body, and the response is a `NodeReport` as JSON.
 */

import { MalformedBytes } from '../../../base/byte-reader.ts'
import type { ReplicaId } from '../../../base/ids.ts'
import type { OperationLatencies, TimedOperation } from '../../../base/operation-latencies.ts'
import { LATENCY_BOUNDS_SECONDS } from '../../../base/operation-latencies.ts'
import type { QueueView, Traffic } from '../../../dashboard/state.ts'
import type { Clock } from '../../../env/clock.ts'
import { RequestKind } from '../../../replica/transport/request-kinds.ts'
import { timedRequest } from '../../../replica/transport/timed-request.ts'
import type { Transport } from '../../../replica/transport/transport.ts'
import { isFromOldRelease, type NodeStatus } from '../node-status.ts'

const TIMEOUT_MS = 2_000

export type NodeReport = {
  readonly status: NodeStatus
  readonly traffic: Traffic
  readonly memoryBytes: number | null
  readonly queues?: readonly QueueView[]
}

/** `unsupported`: the peer runs a release before the previous one. A node meets such a peer only until it refuses to start. */
export type ReportOutcome = NodeReport | 'disconnected' | 'timeout' | 'unsupported'

export function serveReports(transport: Transport, report: () => NodeReport): void {
  transport.handle(RequestKind.report, (from, _body, respond) =>
    respond(from === null ? null : (writer) => writer.bytes(Buffer.from(JSON.stringify(report())))),
  )
}

export function requestReport(transport: Transport, clock: Clock, peer: ReplicaId): Promise<ReportOutcome> {
  if (!transport.isConnected(peer)) return Promise.resolve('disconnected')
  return timedRequest<ReportOutcome>({ transport, clock }, peer, {
    kind: RequestKind.report,
    write: () => {},
    read: (body) => {
      if (body !== null) return parseReport(body.bytes())
      return transport.isConnected(peer) ? 'unsupported' : 'disconnected'
    },
    timeoutMs: TIMEOUT_MS,
    timeoutResult: 'timeout',
  })
}

function parseReport(bytes: Buffer): ReportOutcome {
  try {
    const report = JSON.parse(bytes.toString()) as NodeReport
    return isFromOldRelease(report.status) ? 'unsupported' : report
  } catch {
    throw new MalformedBytes('a node report is not JSON')
  }
}

/** Counts requests of every outcome. */
export function trafficOf(latencies: OperationLatencies): Traffic {
  const total = (wanted: TimedOperation): readonly number[] =>
    latencies
      .all()
      .filter(({ operation }) => operation === wanted)
      .reduce(
        (sums, { histogram }) => histogram.cumulative().map((count, at) => count + (sums[at] as number)),
        new Array<number>(LATENCY_BOUNDS_SECONDS.length + 1).fill(0),
      )
  return {
    keyReads: total('command-read'),
    keyWrites: total('command-write'),
    vectorReads: total('vector-read'),
    vectorWrites: total('vector-write'),
  }
}
