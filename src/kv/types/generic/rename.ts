/** RENAME, RENAMENX and COPY: move or copy a value and its expiry to another key. */
import type { ByteString } from '../../../base/bytes.ts'
import { memberVersion, NO_MEMBERS } from '../../record.ts'
import type { ErrorReply } from '../../reply.ts'
import type { KeyEntry, KvTransaction } from '../../transaction.ts'
import { NO_SUCH_KEY } from '../aggregate/arguments.ts'
import { copyMembers } from '../aggregate/copy-members.ts'

/** Returns whether the key was renamed. */
export function renameKey(
  transaction: KvTransaction,
  from: ByteString,
  to: ByteString,
  mayReplace: boolean,
): boolean | ErrorReply | undefined {
  const entries = openBoth(transaction, from, to)
  if (entries === undefined) return undefined
  const [source, target] = entries
  if (source.live === null) return NO_SUCH_KEY
  if (source === target) return mayReplace
  if (!mayReplace && target.live !== null) return false
  const isMovable = source.slot === target.slot || memberVersion(source.live) === NO_MEMBERS
  if (isMovable) {
    // Member records are stored under their slot and version, which do not change.
    transaction.putRecord(target, source.live)
    transaction.removeEmptied(source)
  } else {
    const copied = copyMembers(transaction, source, target)
    if (copied !== true) return copied
    transaction.removeRecord(source)
  }
  transaction.notify('g', 'rename_from', source)
  transaction.notify('g', 'rename_to', target)
  return true
}

/** Returns whether the key was copied. */
export function copyKey(
  transaction: KvTransaction,
  from: ByteString,
  to: ByteString,
  mayReplace: boolean,
  database: number,
): boolean | ErrorReply | undefined {
  const [source, target] = [transaction.open(from), transaction.open(to, database)]
  if (source === undefined || target === undefined) return undefined
  if (source.live === null || (!mayReplace && target.live !== null)) return false
  if (memberVersion(source.live) !== NO_MEMBERS) {
    const copied = copyMembers(transaction, source, target)
    if (copied !== true) return copied
  } else transaction.putRecord(target, source.live)
  transaction.notify('g', 'copy_to', target)
  return true
}

function openBoth(
  transaction: KvTransaction,
  from: ByteString,
  to: ByteString,
): readonly [KeyEntry, KeyEntry] | undefined {
  return transaction.openAll([from, to]) as readonly [KeyEntry, KeyEntry] | undefined
}
