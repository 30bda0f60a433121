import assert from 'node:assert/strict'
import { test } from 'node:test'
import { UNLIMITED_LEASES } from '../../../base/memory-lease.ts'
import { DEFAULT_PRINCIPAL } from '../../control/access/authenticator.ts'
import type { AuthenticatedContext, CallDispatcher } from '../../tables/service/call-dispatcher.ts'
import { createMilvusService } from './milvus-service.ts'

test('a write leases memory for each of its cells', async () => {
  const counts: unknown[] = []
  const run = async (_name: string, _request: unknown, _method: unknown, context: AuthenticatedContext) => {
    counts.push(context.valueCount)
    return {}
  }
  const calls = { workingMemory: UNLIMITED_LEASES, run } as unknown as CallDispatcher
  const access = { anonymous: DEFAULT_PRINCIPAL, authenticate: () => assert.fail() }
  const service = createMilvusService(calls, access, { error: (message) => assert.fail(message) })
  const fields_data = [{ field_name: 'id' }, { field_name: 'rank' }]
  for (const method of ['Insert', 'Upsert'])
    await service.call(method, { num_rows: 131_072, fields_data }, () => undefined)
  assert.deepEqual(counts, [262_144, 262_144])
})
