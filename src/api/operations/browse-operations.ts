/** The reads behind `holdfast keys`, `holdfast tables` and the dashboard's data browser. */
import type { ByteString } from '../../base/bytes.ts'
import { mayReadKey } from '../../redis/acl/authorization.ts'
import { visibleDatabases } from '../../server/tables/definitions/define-tables.ts'
import { describeTable, type TableDescription } from '../browse/describe-table.ts'
import { type KeysPage, type KeysQuery, listKeys } from '../browse/list-keys.ts'
import { commandReader } from '../browse/read-command.ts'
import { type RowsPage, type RowsQuery, readRows } from '../browse/read-rows.ts'
import { readValue, type ValuePage, type ValueQuery } from '../browse/read-value.ts'
import { type SearchQuery, type SearchResult, searchRows } from '../browse/search-rows.ts'
import type { OperationContext } from './context.ts'

export type BrowseOperations = {
  'browse.keys'(query: KeysQuery): Promise<KeysPage>
  'browse.value'(key: ByteString, query: ValueQuery): Promise<ValuePage>
  'browse.databases'(): Promise<string[]>
  'browse.describe'(name: string): Promise<TableDescription>
  'browse.rows'(name: string, query: RowsQuery): Promise<RowsPage>
  'browse.search'(name: string, query: SearchQuery): Promise<SearchResult>
}

export function browseOperations(context: OperationContext): BrowseOperations {
  const read = commandReader(context.keys, context.principal.name)
  return {
    'browse.keys': (query) => listKeys(read, (key) => mayReadKey(context, key), query),
    'browse.value': (key, query) => readValue(read, key, query),
    'browse.databases': async () =>
      (await context.tables.run('ListDatabases', '', visibleDatabases)).map(({ name }) => name),
    'browse.describe': (name) => describeTable(context.tables, name),
    'browse.rows': (name, query) => readRows(context.tables, name, query),
    'browse.search': (name, query) => searchRows(context.tables, name, query),
  }
}
