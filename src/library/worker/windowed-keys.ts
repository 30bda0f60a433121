/** Backpressure for the key commands of an embedded node, which have no socket to slow their sender. */
import { createRequestWindow } from '../../api/operations/request-window.ts'
import type { KeySession } from '../../redis/call-handler.ts'
import type { DataRequest } from '../../redis/data-request.ts'

export function windowedKeys(session: KeySession): KeySession {
  const admit = createRequestWindow()
  const { reserve } = session
  return {
    ...session,
    reserve: reserve && ((use, bytes = 0) => admit(bytes, () => reserve(use))),
    execute: (request) => admit(bytesOf(request), () => session.execute(request)),
  }
}

function bytesOf(request: DataRequest): number {
  let bytes = 0
  for (const { args } of request.kind === 'command' ? [request] : request.commands)
    for (const { length } of args) bytes += length
  return bytes
}
