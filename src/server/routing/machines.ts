/** The state machine of each group. Group 0 is the control group, and all others are data groups, which hold keys and rows. */

import type { ByteString } from '../../base/bytes.ts'
import { CONTROL_GROUP, type GroupId } from '../../base/ids.ts'
import { readJson } from '../../base/json/read-json.ts'
import type { GroupMachine } from '../../replica/group/group-machine.ts'
import { writeJson } from '../../state/cluster/cluster-machine.ts'
import type { KvCommand } from '../../state/keys/command.ts'
import { createKvMachine } from '../../state/keys/machine.ts'
import type { Reply } from '../../state/keys/reply.ts'
import { decodeReply, encodeReply } from '../../state/keys/reply-codec.ts'
import { controlCommandVersion } from '../../state/machines/command-versions.ts'
import {
  type ControlCommand,
  type ControlReply,
  createControlMachine,
} from '../../state/machines/control-machine.ts'
import { createDataMachine, makesStateGrow } from '../../state/machines/data-machine.ts'
import type { MachineCodec } from './forward-codec.ts'

export type Machines = {
  readonly of: (group: GroupId) => GroupMachine
  readonly cluster: MachineCodec<ControlCommand, ControlReply>
  readonly keys: MachineCodec<KvCommand, Reply>
}

/** The highest version of the group's state machine that this release supports. */
export function newestVersionOf(group: GroupId): number {
  return (group === CONTROL_GROUP ? createControlMachine() : createKvMachine()).version
}

/** Maps the records of a group to the partitions of its state hash. */
export function partitionerOf(group: GroupId): (key: ByteString) => number {
  const machine = group === CONTROL_GROUP ? createControlMachine() : createKvMachine()
  return (key) => machine.partitionOf(key)
}

export function makeMachines(maxValueBytes: number, v1MaxValueBytes = (): number => maxValueBytes): Machines {
  const cluster = { ...createControlMachine(), minimumVersion: controlCommandVersion }
  const keys = createDataMachine(maxValueBytes, v1MaxValueBytes)
  return {
    of: (group) =>
      group === CONTROL_GROUP
        ? { machine: cluster, advanceTime: null, makesStateGrow: () => false }
        : { machine: keys, advanceTime: { kind: 'advanceTime' } satisfies KvCommand, makesStateGrow },
    cluster: {
      machine: cluster,
      encodeReply: (reply, writer) => writeJson(writer, reply),
      decodeReply: (reader) => readJson(reader) as ControlReply,
    },
    keys: {
      machine: keys,
      encodeReply: (reply, writer) => encodeReply(reply, writer),
      decodeReply: (reader) => decodeReply(reader),
    },
  }
}
