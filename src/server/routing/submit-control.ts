/** Sends a command to the control group, wherever its leader is. */
import { CONTROL_GROUP } from '../../base/ids.ts'
import type { ControlCommand, ControlReply } from '../../state/machines/control-machine.ts'
import { failureError } from './operation.ts'
import type { Routers } from './routers.ts'

export function submitControl(
  routers: Routers | null,
  command: ControlCommand,
  isWrite: boolean,
): Promise<ControlReply> {
  if (routers === null) return Promise.reject(failureError({ kind: 'noLeader' }))
  return new Promise((resolve, reject) => {
    routers.cluster.submit(
      { group: CONTROL_GROUP, isWrite, command, bytes: JSON.stringify(command).length, lane: null },
      { reply: resolve, fail: (failure) => reject(failureError(failure)) },
    )
  })
}
