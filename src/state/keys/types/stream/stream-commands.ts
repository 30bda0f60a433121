/** The command table entries for the stream commands. */
import type { KvCommandSpec } from '../../command-spec.ts'
import {
  commandGroup,
  GROW,
  GROW_FAST,
  keysAt,
  READ,
  READ_FAST,
  WRITE,
  WRITE_FAST,
} from '../aggregate/define-command.ts'
import { xadd, xdel, xrange, xsetid, xtrim } from './entries.ts'
import { createConsumer, createGroup, deleteConsumer, destroyGroup, setGroupId } from './groups.ts'
import { xack, xautoclaim, xclaim, xpending } from './pending.ts'
import { streamKeys, xread, xreadgroup } from './reading.ts'
import { openStream } from './stream.ts'
import { consumersInfo, groupsInfo, streamInfo } from './stream-info.ts'

const define = commandGroup('stream', '@stream')
const ONE = 'O(log N)'
const EACH = 'O(log N) per entry'
const RANGE = 'O(log N + M) for M entries'
const STREAMS = { keys: null, findKeys: streamKeys }
const SECOND = keysAt(2, 2)

export const STREAM_COMMANDS: readonly KvCommandSpec[] = [
  define('xadd', -5, GROW_FAST, ['5.0.0', ONE, 'Appends an entry to a stream.'], xadd),
  define(
    'xlen',
    2,
    READ_FAST,
    ['5.0.0', 'O(1)', 'Returns the number of entries.'],
    (transaction, args) => openStream(transaction, args[1]).count,
  ),
  define('xrange', -4, READ, ['5.0.0', RANGE, 'Returns the entries in a range of IDs.'], xrange),
  define('xrevrange', -4, READ, ['5.0.0', RANGE, 'Returns a range of entries, newest first.'], xrange),
  define('xdel', -3, WRITE_FAST, ['5.0.0', EACH, 'Deletes entries by ID.'], xdel),
  define('xtrim', -4, WRITE, ['5.0.0', ONE, 'Deletes the oldest entries.'], xtrim),
  define('xsetid', -3, GROW_FAST, ['5.0.0', ONE, 'Sets the last ID and the counters of a stream.'], xsetid),
  define(
    'xread',
    -4,
    [...READ, 'blocking'],
    ['5.0.0', RANGE, 'Returns the entries after an ID, or waits for them.'],
    xread,
    STREAMS,
  ),
  define(
    'xreadgroup',
    -7,
    [...WRITE, 'blocking'],
    ['5.0.0', EACH, 'Delivers entries to a consumer, or waits for them.'],
    xreadgroup,
    STREAMS,
  ),
  define('xack', -4, WRITE_FAST, ['5.0.0', EACH, 'Acknowledges pending entries.'], xack),
  define('xpending', -3, READ, ['5.0.0', EACH, 'Lists the pending entries of a group.'], xpending),
  define('xclaim', -6, WRITE_FAST, ['5.0.0', EACH, 'Transfers pending entries to a consumer.'], xclaim),
  define('xautoclaim', -6, WRITE_FAST, ['6.2.0', EACH, 'Finds and claims idle pending entries.'], xautoclaim),
  define('xgroup|create', -5, GROW, ['5.0.0', ONE, 'Creates a consumer group.'], createGroup, SECOND),
  define(
    'xgroup|setid',
    -5,
    WRITE,
    ['5.0.0', ONE, 'Sets the last delivered ID of a group.'],
    setGroupId,
    SECOND,
  ),
  define(
    'xgroup|destroy',
    4,
    WRITE,
    ['5.0.0', 'O(N) in its consumers', 'Deletes a group.'],
    destroyGroup,
    SECOND,
  ),
  define('xgroup|createconsumer', 5, GROW, ['6.2.0', ONE, 'Creates a consumer.'], createConsumer, SECOND),
  define(
    'xgroup|delconsumer',
    5,
    WRITE,
    ['5.0.0', EACH, 'Deletes a consumer and its pending entries.'],
    deleteConsumer,
    SECOND,
  ),
  define('xinfo|stream', -3, READ, ['5.0.0', ONE, 'Describes a stream.'], streamInfo, SECOND),
  define('xinfo|groups', 3, READ, ['5.0.0', 'O(N)', 'Lists the groups of a stream.'], groupsInfo, SECOND),
  define(
    'xinfo|consumers',
    4,
    READ,
    ['5.0.0', 'O(N)', 'Lists the consumers of a group.'],
    consumersInfo,
    SECOND,
  ),
]
