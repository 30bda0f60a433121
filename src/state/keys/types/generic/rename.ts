/** RENAME, RENAMENX, COPY and MOVE: move or copy a value and its expiry to another key. */
import type { ByteString } from '../../../../base/bytes.ts'
import { SYNTAX_ERROR } from '../../errors.ts'
import { parseDatabase } from '../../keyspace/databases.ts'
import { memberVersion, NO_MEMBERS } from '../../record.ts'
import { type ErrorReply, error, OK, type Reply } from '../../reply.ts'
import type { KeyEntry, KvTransaction } from '../../transaction.ts'
import { NO_SUCH_KEY } from '../aggregate/arguments.ts'
import { copyMembers } from '../aggregate/copy-members.ts'
import type { Args } from '../aggregate/define-command.ts'

/** Returns whether the key was renamed. */
function renameKey(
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
function copyKey(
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

const SAME_KEY = error('ERR source and destination objects are the same')

/** COPY source destination [DB database] [REPLACE] */
export function copy(transaction: KvTransaction, args: Args): Reply | undefined {
  const options = readOptions(transaction, args)
  if ('kind' in options) return options
  const [from, to] = [args[1], args[2]]
  if (from === to && options.database === transaction.database) return SAME_KEY
  const copied = copyKey(transaction, from, to, options.mayReplace, options.database)
  return typeof copied === 'boolean' ? Number(copied) : copied
}

function readOptions(
  transaction: KvTransaction,
  args: readonly ByteString[],
): { readonly mayReplace: boolean; readonly database: number } | ErrorReply {
  let { database } = transaction
  let mayReplace = false
  for (let index = 3; index < args.length; index++) {
    const option = (args[index] as ByteString).toLowerCase()
    if (option === 'replace') {
      mayReplace = true
    } else if (option === 'db' && index + 1 < args.length) {
      const parsed = parseDatabase(args[++index] as ByteString, transaction.machineVersion)
      if (typeof parsed !== 'number') return parsed
      database = parsed
    } else {
      return SYNTAX_ERROR
    }
  }
  return { mayReplace, database }
}

/** MOVE key db */
export function move(transaction: KvTransaction, args: Args): Reply | undefined {
  const database = parseDatabase(args[2], transaction.machineVersion)
  if (typeof database !== 'number') return database
  if (database === transaction.database) return SAME_KEY
  const key = args[1]
  const [source, target] = [transaction.open(key), transaction.open(key, database)]
  if (source === undefined || target === undefined) return undefined
  if (source.live === null || target.live !== null) return 0
  // Members are stored under their slot and version, which do not change.
  transaction.putRecord(target, source.live)
  transaction.removeEmptied(source)
  transaction.notify('g', 'move_from', source)
  transaction.notify('g', 'move_to', target)
  return 1
}

/** RENAME key newkey */
export function rename(transaction: KvTransaction, args: Args): Reply | undefined {
  const renamed = renameKey(transaction, args[1], args[2], true)
  return renamed === true ? OK : (renamed as Exclude<typeof renamed, boolean>)
}

/** RENAMENX key newkey */
export function renamenx(transaction: KvTransaction, args: Args): Reply | undefined {
  const renamed = renameKey(transaction, args[1], args[2], false)
  return typeof renamed === 'boolean' ? Number(renamed) : renamed
}
