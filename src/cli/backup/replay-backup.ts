/** Replays the keys of a backup into a running node as ordinary commands, under new names. */
import { utf8ToBytes } from '../../base/bytes.ts'
import { CONTROL_GROUP } from '../../base/ids.ts'
import { RecordReplay } from '../../kv/replay-records.ts'
import { scopeOf } from '../../kv/slots/scope.ts'
import { appliedOf, refuseNewerBackup } from '../../server/backup/saved-state.ts'
import type { Manifest } from '../../storage/backup/manifest.ts'
import { type RunSource, readState } from '../../storage/objects/run-reader.ts'
import { authCommandOf, isPasswordRequired, type NodeTarget } from '../ask-node.ts'
import { CommandStream } from './command-stream.ts'

/** Returns the number of keys written. */
export async function replayBackup(
  source: RunSource,
  manifest: Manifest,
  target: NodeTarget,
  prefix: string,
): Promise<number> {
  refuseNewerBackup(manifest)
  const stream = new CommandStream(target)
  let keys = 0
  try {
    const auth = authCommandOf(target)
    if (auth !== null && (target.user !== undefined || (await isPasswordRequired(target))))
      await stream.send([auth.map(utf8ToBytes)])
    for (const backup of manifest.groups) {
      if (backup.group === CONTROL_GROUP) continue
      const { scope } = appliedOf(backup)
      const replay = new RecordReplay(utf8ToBytes(prefix), scopeOf(scope))
      for await (const batch of readState(source, backup.runs)) {
        await stream.send(batch.flatMap((record) => replay.commandsFor(record)))
      }
      await stream.send([...replay.finish(), ['SELECT', '0']])
      keys += replay.keys
    }
    return keys
  } finally {
    stream.close()
  }
}
