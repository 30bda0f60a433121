/** REST routes for databases, resource groups, partitions and aliases. */
import type { KeyValue } from '../messages.ts'
import {
  COLLECTION,
  command,
  NAME,
  NAMES,
  named,
  OPTIONAL_TEXT,
  type Routes,
  route,
  toPairs,
  VALUES,
} from './route.ts'

export type Statistics = { readonly stats: readonly KeyValue[] }

const DATABASE = { dbName: NAME }
const PARTITION = { ...COLLECTION, partitionName: NAME }
const PARTITIONS = { ...COLLECTION, partitionNames: NAME.array().min(1, 'must not be empty') }
const ALIAS = { ...COLLECTION, aliasName: NAME }
/** An alias already identifies its collection, so Milvus ignores `collectionName`. */
const ALIAS_ALONE = { collectionName: OPTIONAL_TEXT, aliasName: NAME }

const alterDatabase = command('AlterDatabase', { ...DATABASE, properties: VALUES }, (body) => ({
  properties: toPairs(body.properties),
  delete_keys: [],
}))

export const CATALOG_ROUTES: Routes = {
  'databases/create': command('CreateDatabase', { ...DATABASE, properties: VALUES.default({}) }, (body) => ({
    properties: toPairs(body.properties),
  })),
  'databases/drop': command('DropDatabase', DATABASE, () => ({})),
  'databases/alter': alterDatabase,
  'databases/alter_properties': alterDatabase,
  'databases/drop_properties': command(
    'AlterDatabase',
    { ...DATABASE, propertyKeys: NAME.array() },
    (body) => ({
      properties: [],
      delete_keys: body.propertyKeys,
    }),
  ),
  'databases/list': route(
    {},
    async (call) => (await call.rpc<{ db_names: string[] }>('ListDatabases', {})).db_names,
  ),
  'databases/describe': route(DATABASE, async (call) => {
    const reply = await call.rpc<{ dbID: string; properties: KeyValue[] }>('DescribeDatabase', {})
    return { dbName: call.database, dbID: Number(reply.dbID), properties: reply.properties }
  }),

  'resource_groups/list': route(
    {},
    async (call) => (await call.rpc<{ resource_groups: string[] }>('ListResourceGroups', {})).resource_groups,
  ),

  'partitions/create': command('CreatePartition', PARTITION, partitionRequest),
  'partitions/drop': command('DropPartition', PARTITION, partitionRequest),
  'partitions/load': command('LoadPartitions', PARTITIONS, partitionsRequest),
  'partitions/release': command('ReleasePartitions', PARTITIONS, partitionsRequest),
  'partitions/list': route({ ...COLLECTION, partitionNames: NAMES }, async (call, body) => {
    const request = { ...partitionsRequest(body), type: 0 }
    return (await call.rpc<{ partition_names: string[] }>('ShowPartitions', request)).partition_names
  }),
  'partitions/has': route(PARTITION, async (call, body) => ({
    has: (await call.rpc<{ value: boolean }>('HasPartition', partitionRequest(body))).value,
  })),
  'partitions/get_stats': route(PARTITION, async (call, body) =>
    rowCountOf(await call.rpc<Statistics>('GetPartitionStatistics', partitionRequest(body))),
  ),

  'aliases/create': command('CreateAlias', ALIAS, (body) => ({ ...named(body), alias: body.aliasName })),
  'aliases/alter': command('AlterAlias', ALIAS, (body) => ({ ...named(body), alias: body.aliasName })),
  'aliases/drop': command('DropAlias', ALIAS_ALONE, (body) => ({ alias: body.aliasName })),
  'aliases/list': route(
    { collectionName: OPTIONAL_TEXT },
    async (call, body) => (await call.rpc<{ aliases: string[] }>('ListAliases', named(body))).aliases,
  ),
  'aliases/describe': route(ALIAS_ALONE, async (call, { aliasName }) => {
    const { collection } = await call.rpc<{ collection: string }>('DescribeAlias', { alias: aliasName })
    return { dbName: call.database, collectionName: collection, aliasName }
  }),
}

export function rowCountOf({ stats }: Statistics): object {
  return { rowCount: Number(stats.find(({ key }) => key === 'row_count')?.value) }
}

function partitionRequest(body: { readonly collectionName: string; readonly partitionName: string }): object {
  return { ...named(body), partition_name: body.partitionName }
}

function partitionsRequest(body: {
  readonly collectionName: string
  readonly partitionNames: readonly string[]
}): object {
  return { ...named(body), partition_names: body.partitionNames }
}
