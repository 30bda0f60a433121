/** Replays the keys of a backup into a running node as ordinary commands. */

import { utf8ToBytes } from '../../base/bytes.ts'
import { storageError } from '../../base/errors/errors.ts'
import { hasMarker } from '../../base/errors/reply-markers.ts'
import { CONTROL_GROUP } from '../../base/ids.ts'
import { authCommandOf, isPasswordRequired, type NodeTarget } from '../../cli-support/ask-node.ts'
import { RespConnection } from '../../client/resp-connection.ts'
import { openSocket } from '../../client/tls-socket.ts'
import { atScopeEnd } from '../../env/disposal.ts'
import { showAddress } from '../../runtime/options/value-kinds.ts'
import type { Manifest } from '../../server/backup/format/manifest.ts'
import { appliedOf, refuseNewerBackup } from '../../server/backup/format/saved-state.ts'
import { type RunSource, readState } from '../../server/backup/objects/run-reader.ts'
import { readClockOffsetMs } from '../../server/backup/restore/backup-tables.ts'
import { RecordReplay } from '../../state/keys/replay/replay-records.ts'
import { scopeOf } from '../../state/keys/slots/scope.ts'

const ANSWER_TIMEOUT_MS = 60_000

/** Returns the number of keys written. An empty prefix restores only absent keys. */
export async function replayBackup(
  source: RunSource,
  manifest: Manifest,
  target: NodeTarget,
  prefix: string,
): Promise<number> {
  refuseNewerBackup(manifest)
  const { host, port } = target.address
  const connection = new RespConnection(openSocket({ host, port }, target.tls)).setTimeout(ANSWER_TIMEOUT_MS)
  let skipped = 0
  const call = async (words: readonly string[]): Promise<void> => {
    const reply = await connection.call(words).catch((error: Error) => {
      // The key has expired since the backup.
      if (words[0]?.startsWith('RENAME') === true && hasMarker(error.message, 'noSuchKey')) return 0
      throw error
    })
    if ((words[0] === 'SET' && reply === null) || (words[0]?.startsWith('RENAME') === true && reply === 0))
      skipped += 1
  }
  const send = (commands: readonly (readonly string[])[]): Promise<unknown> =>
    Promise.all(commands.map(call)).catch((cause: Error) => {
      throw storageError('connectionLost', {
        message: `writing to the node at ${showAddress(target.address)} failed: ${cause.message}`,
        cause,
        hint: 'Run the command again: it completes the restore.',
      })
    })
  let keys = 0
  using _cleanup = atScopeEnd(() => connection.close())
  const auth = authCommandOf(target)
  if (auth !== null && (target.user !== undefined || (await isPasswordRequired(target))))
    await send([auth.map(utf8ToBytes)])
  const clockOffsetMs = await readClockOffsetMs(source, manifest)
  for (const backup of manifest.groups) {
    if (backup.group === CONTROL_GROUP) continue
    const { scope } = appliedOf(backup)
    const replay = new RecordReplay(prefix === '' ? null : utf8ToBytes(prefix), scopeOf(scope), clockOffsetMs)
    for await (const batch of readState(source, backup.runs)) {
      await send(batch.flatMap((record) => replay.commandsFor(record)))
    }
    await send([...replay.finish(), ['SELECT', '0']])
    keys += replay.keys
  }
  return keys - skipped
}
