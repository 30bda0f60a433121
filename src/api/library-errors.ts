/**
 * Explains the codes of a `HoldfastError` that are not in the node's error catalogue: those of requests to tables, those of the
 * library itself, and the prefixes of Redis errors. `holdfast explain` and docs/reference/errors.md print this table, and a test
 * compares it with the codes in the source.
 */

type Explanation = readonly [meaning: string, remedy: string]

const READ_MESSAGE = 'Correct the call as its message says. A retry fails in the same way.'

export const LIBRARY_ERRORS: Readonly<Record<string, Explanation>> = {
  aliasExists: ['An alias with this name exists.', 'Choose another name, or drop the alias.'],
  aliasIsCollection: ['A table and an alias would have the same name.', 'Choose another name.'],
  aliasNotFound: ['The alias does not exist.', 'Check its name with db.tables.aliases().'],
  checksFailed: [
    'A check of the commit that completes a job has failed, so nothing was written.',
    'Read the keys again, and repeat the commit.',
  ],
  closed: [
    'The database was closed before or during the call.',
    'Await your calls before close(), or open the database again.',
  ],
  collectionExists: [
    'A table with this name exists, or has other options than the call gives.',
    'Choose another name, or change the table in a migration.',
  ],
  collectionLoaded: ['The change is not possible while the table is loaded.', 'Release the table first.'],
  collectionNotFound: ['The table does not exist.', 'Check its name, or create it with db.tables.create().'],
  collectionNotLoaded: ['The table has been released, so it cannot be read.', 'Call its load().'],
  databaseExists: ['A database with this name exists.', 'Choose another name.'],
  databaseNotEmpty: ['The database still has tables.', 'Drop its tables first.'],
  databaseNotFound: ['The database does not exist.', 'Check its name, or create it with a Milvus client.'],
  fieldNameInvalid: ['The name is not allowed for a field.', READ_MESSAGE],
  fieldNotFound: ['The table has no such field.', 'Check its name with db.tables.describe().'],
  indexExists: ['The field or the name already has another index.', 'Drop that index first.'],
  foreignKeyViolation: [
    'A write would leave a row without the parent that a reference of its table requires.',
    "The error's property fields names the fields of the child. Write the parent too, or delete or change its children.",
  ],
  indexNotFound: [
    'The index or constraint does not exist.',
    "Check its fields with the table's listIndexes().",
  ],
  internal: ['The node has met a state that it does not expect.', "Report it, with the node's log."],
  keyNotFound: ['The key does not exist.', 'Check its name. It may have expired.'],
  limitExceeded: [
    'The change would exceed a limit of the catalog, such as the number of tables.',
    'The message names the limit. Drop what you no longer need.',
  ],
  notFound: [
    'No row has the values that were passed to getOne(), updateOne() or deleteOne(). Nothing was written.',
    "The error's property fields names their fields. If the row may be absent, use getBy(), update() or delete().",
  ],
  parameterInvalid: ['An argument or option is invalid, or a migration step has stopped.', READ_MESSAGE],
  parameterMissing: ['A required argument is missing, such as the condition of a delete.', READ_MESSAGE],
  parameterTooLarge: [
    'An argument or the result exceeds a limit.',
    'Split the call, or read the rows with page() or scan().',
  ],
  procedureFailed: [
    'The node has stopped a procedure that broke a limit, or that awaited something other than tx. Nothing was written.',
    'Correct the procedure as the message says.',
  ],
  procedureNotFound: [
    'The node that received the call, or the one that leads its tables, has no such procedure.',
    'Start every node with the option procedures, and with the same module.',
  ],
  partitionNotFound: ['The partition does not exist.', 'Check its name.'],
  partitionNotLoaded: ['A Milvus client has released the partition.', 'Load the table or the partition.'],
  permissionDenied: [
    'The user lacks a privilege that the call needs.',
    'Grant the privilege that the message names.',
  ],
  requestInvalid: ['The query or search does not suit the table.', READ_MESSAGE],
  schemaMismatch: [
    "A stored value does not have the type that the handle's schema declares.",
    'Correct the schema, or correct the row through a handle without a schema.',
  ],
  snapshotPinned: ['The snapshot is pinned, so it cannot be dropped.', 'Unpin it first.'],
  transactionConflict: [
    'Other writes kept changing what the transaction had read, until its deadline. Nothing was written.',
    'Retry after a pause. Keep the callback short, and read less in it.',
  ],
  unimplemented: [
    'The node does not support this call or option.',
    "Upgrade the nodes to the library's release.",
  ],
  uniqueViolation: [
    'Two rows would have the same values in a unique constraint, or the same primary key.',
    "The error's property fields names the constraint. Use other values, upsert(), or insert() with onConflict.",
  ],
  unsupportedPlatform: [
    'open() cannot run a node on this platform or version of Node.js.',
    'The message says what is missing. Use a supported platform, or connect() to a node on one.',
  ],

  BUSYGROUP: [
    'The stream already has a consumer group with this name.',
    'Use that group, or choose another name.',
  ],
  BUSYKEY: ['The target key of RESTORE exists.', 'Delete the key, or pass REPLACE.'],
  CLUSTERDOWN: ['No leader serves the key.', 'Retry after a pause. If it persists, run holdfast doctor.'],
  CROSSSLOT: [
    'The keys of one command are in different groups or slots.',
    'Give them the same hash tag, as in {user1}:a and {user1}:b.',
  ],
  ERR: ['A command on keys has failed, usually because of its arguments.', 'The message gives the cause.'],
  EXECABORT: ['A command of the transaction was refused, so none has run.', 'Correct that command.'],
  INVALIDOBJ: ['The value is not a valid HyperLogLog.', 'Delete the key, and add its items again.'],
  LOADING: ['The node is still starting.', 'Retry after a pause.'],
  MASTERDOWN: ['The node cannot tell which node leads.', 'Send the SENTINEL command to another node.'],
  MISCONF: ['A storage fault keeps the node from writing.', 'Run holdfast doctor.'],
  NOAUTH: ['The node requires a password.', 'Pass the credentials to connect().'],
  NOGROUP: ['The stream or its consumer group does not exist.', 'Create them with XGROUP CREATE.'],
  NOPERM: ['The user may not use this command, key or channel.', 'Grant it with ACL SETUSER.'],
  NOPROTO: ['HELLO has asked for an unknown protocol version.', 'Ask for version 2 or 3.'],
  NOSCRIPT: ['The node does not have the script with this digest.', 'Send it with EVAL or SCRIPT LOAD.'],
  NOTBUSY: ['There is no running script to kill.', 'None is needed.'],
  OOM: ['The node is short of memory.', 'Free memory, and retry.'],
  READONLY: ['The node does not accept writes.', 'Run holdfast doctor.'],
  SESSIONFORGOTTEN: [
    'A write was sent again after its reply had been acknowledged. It was not repeated.',
    'Do not send an acknowledged write again.',
  ],
  SESSIONFULL: [
    'The session has too many unacknowledged replies. Nothing was written.',
    'Retry after a pause.',
  ],
  SESSIONOVERTAKEN: ['A later write of the session has run first. Nothing was written.', 'Repeat the write.'],
  TRYAGAIN: ['The node cannot serve the command at the moment.', 'Retry after a pause.'],
  UNBLOCKED: ['CLIENT UNBLOCK has ended a blocking command.', 'Repeat the command to go on waiting.'],
  WRONGPASS: ['The user or the password is wrong, or the user is disabled.', 'Correct the credentials.'],
  WRONGTYPE: ['The key holds another type of value.', 'Use the methods of that type, or delete the key.'],
}
