/** The command table rows of geospatial indexes, which are sorted sets. */
import type { KvCommandSpec } from '../../command-spec.ts'
import { commandGroup, GROW, keysAt, READ } from '../aggregate/define-command.ts'
import { geoadd, geodist, geohash, geopos } from './positions.ts'
import { geosearch } from './search.ts'
import { radiusKeys } from './search-arguments.ts'

const define = commandGroup('geo', '@geo')
const EACH = 'O(1) per member'
const AREA = 'O(log N + M) for M members near the area'
const MAY_STORE = { ...keysAt(1, 1), findKeys: radiusKeys }

export const GEO_COMMANDS: readonly KvCommandSpec[] = [
  define('geoadd', -5, GROW, ['3.2.0', 'O(log N) per member', 'Adds members at positions.'], geoadd),
  define('geopos', -2, READ, ['3.2.0', EACH, 'Returns the positions of members.'], geopos),
  define('geohash', -2, READ, ['3.2.0', EACH, 'Returns the geohash strings of members.'], geohash),
  define('geodist', -4, READ, ['3.2.0', 'O(1)', 'Returns the distance between two members.'], geodist),
  define('geosearch', -7, READ, ['6.2.0', AREA, 'Returns the members in a circle or box.'], geosearch),
  define(
    'geosearchstore',
    -8,
    GROW,
    ['6.2.0', AREA, 'Stores the members in a circle or box.'],
    geosearch,
    keysAt(1, 2),
  ),
  define('georadius', -6, GROW, ['3.2.0', AREA, 'Searches around a position.'], geosearch, MAY_STORE),
  define('georadiusbymember', -5, GROW, ['3.2.0', AREA, 'Searches around a member.'], geosearch, MAY_STORE),
  define('georadius_ro', -6, READ, ['3.2.10', AREA, 'GEORADIUS without STORE.'], geosearch),
  define('georadiusbymember_ro', -5, READ, ['3.2.10', AREA, 'GEORADIUSBYMEMBER without STORE.'], geosearch),
]
