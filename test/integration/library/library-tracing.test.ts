/** Runs the OpenTelemetry recipe of docs/guide/deploying.md with the real SDK. */
import assert from 'node:assert/strict'
import { readFileSync } from 'node:fs'
import { test } from 'node:test'
import { context, SpanStatusCode, trace } from '@opentelemetry/api'
import { AsyncLocalStorageContextManager } from '@opentelemetry/context-async-hooks'
import { InMemorySpanExporter, SimpleSpanProcessor, TracerProvider } from '@opentelemetry/sdk-trace'
import { connect, type Database, open } from '../../../src/index.ts'

async function importRecipe(): Promise<void> {
  const page = readFileSync(new URL('../../../docs/guide/deploying.md', import.meta.url), 'utf8')
  const recipe =
    /^import \{ tracingChannel.*?(?=^```)/ms.exec(page)?.[0] ?? assert.fail('the page has no recipe')
  const source = recipe.replace('@opentelemetry/api', import.meta.resolve('@opentelemetry/api'))
  await import(`data:text/javascript,${encodeURIComponent(source)}`)
}

async function serveRequest(db: Database): Promise<void> {
  const rows = await db.tables.create('rows', {})
  await db
    .atomic()
    .set('key', 'text')
    .upsertRows(rows, [{ id: 1 }])
    .commit()
  await assert.rejects(db.keys.increment('key'))
  for await (const row of rows.scan()) assert.deepEqual(row, { id: 1 })
  assert.equal(await rows.delete([1]), 1)
  const jobs = db.queues.get('jobs')
  await jobs.add(1)
  const handled = Promise.withResolvers<unknown>()
  const worker = jobs.work(handled.resolve)
  await handled.promise
  await worker.stop()
}

test('each call of open() and connect() becomes a child of the active span', async (t) => {
  const exporter = new InMemorySpanExporter()
  context.setGlobalContextManager(new AsyncLocalStorageContextManager())
  trace.setGlobalTracerProvider(
    new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] }),
  )
  const embedded = await open({ dataDir: ':memory:', listen: { redis: 0 }, onLog: () => {} })
  t.after(() => embedded.close())
  const remote = await connect(`holdfast://127.0.0.1:${embedded.endpoints.redis?.port}`)
  t.after(() => remote.close())
  await importRecipe()
  for (const db of [embedded, remote]) {
    exporter.reset()
    const parent = await trace
      .getTracer('test')
      .startActiveSpan('request', (span) => serveRequest(db).then(() => span))
    const spans = exporter.getFinishedSpans()
    assert.deepEqual(
      spans.map(({ name, attributes, status }) => [
        name,
        attributes['db.collection.name'],
        status.code === SpanStatusCode.ERROR,
      ]),
      [
        ['collections.create', undefined, false],
        ['atomic.commit', undefined, false],
        ['keys.increment', undefined, true],
        ['collection.scan', 'rows', false],
        ['collection.delete', 'rows', false],
        ['queue.add', 'jobs', false],
        ['queue.process', 'jobs', false],
      ],
    )
    for (const span of spans) assert.equal(span.parentSpanContext?.spanId, parent.spanContext().spanId)
  }
})
