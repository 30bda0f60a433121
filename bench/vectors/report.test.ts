import assert from 'node:assert/strict'
import { describe, it } from 'node:test'
import { targetTable } from '../reports/targets.ts'
import { startRun } from '../results.ts'
import {
  commonTarget,
  ratioOf,
  type StoreFigures,
  type SweepPoint,
  type VectorResults,
  type VectorRun,
} from './figures.ts'
import { renderPlot } from './plot.ts'
import { renderServers } from './report.ts'
import { vectorTargets } from './targets.ts'

const NONE: VectorResults = {
  'fashion-mnist': [],
  correlated: [],
  text: [],
  'text-50k': [],
  '10k': [],
  '100k': [],
  '1m': [],
}

function point(recall: number, perSecond = 100): SweepPoint {
  return { effort: 10, recall, perSecond, p99Ms: 1, cpuUs: 1, clientCpuUs: 1 }
}

/** Each round costs the given CPU time per search, on one core. */
function store(cpuUs: readonly number[], target = 0.99): StoreFigures {
  const costs = cpuUs.map((us) => ({ perSecond: 1_000_000 / us, p99Ms: 1, cpuUs: us, clientCpuUs: 1 }))
  return {
    build: { seconds: 10, cpuSeconds: 10, backgroundSeconds: 0, restartSeconds: 2 },
    memoryMib: 1_000,
    all: {
      sweep: [point(0.5), point(0.8, 999), point(1, 100)],
      defaults: point(0.972),
      target,
      rounds: costs.map((cost) => ({ one: cost, eight: cost })),
    },
  }
}

function run(stores: VectorRun['stores']): VectorRun {
  return { ...startRun(Object.keys(stores)), rows: 1_000_000, timeoutSeconds: 600, stores }
}

function verdicts(results: Partial<VectorResults>): string {
  return targetTable(vectorTargets({ ...NONE, ...results }))
}

describe('vector ratios', () => {
  it('use the highest recall target that every store reaches', () => {
    assert.equal(commonTarget([[point(0.9), point(0.99)], [point(1)]]), 0.99)
    assert.equal(commonTarget([[point(0.9), point(0.97)], [point(1)]]), 0.95)
  })

  it('are medians of ratios within a round, and never combine two runs', () => {
    const together = run({ holdfast: store([10, 20, 30]), pgvector: store([10, 40, 10]) })
    const alone = run({ holdfast: store([1, 1, 1]) })
    assert.equal(ratioOf([together, alone], 'holdfast', 'pgvector', 'all', 'cpuUs')?.median, 1)
    assert.equal(
      ratioOf([run({ pgvector: store([5]) }), alone], 'holdfast', 'pgvector', 'all', 'cpuUs'),
      null,
    )
  })
})

describe('vector targets', () => {
  it('are met, missed or not measured', () => {
    const text = verdicts({
      '100k': [run({ connect: store([500]), pgvector: store([600]) })],
      '1m': [run({ connect: store([300]), pgvector: store([600]) })],
    })
    assert.match(text, /pgvector, Clustered 1M \| ≥ 1.5 \| 2.00 \| met \|/)
    assert.match(text, /pgvector, Clustered 100k \| ≥ 1.5 \| 1.20 \| \*\*missed\*\* \|/)
    assert.match(text, /zvec, Clustered 1M \| ≥ 1 \| – \| not measured \|/)
  })

  it('include the recall with the default ef', () => {
    const text = verdicts({ text: [run({ library: store([100]) })] })
    assert.match(text, /default `ef`, Text \| ≥ 0.98 \| 0.97 \| \*\*missed\*\* \|/)
  })

  it('name a recall below 0.99', () => {
    const text = verdicts({ '1m': [run({ connect: store([100], 0.95), pgvector: store([600], 0.95) })] })
    assert.match(text, /pgvector, Clustered 1M \(recall only ≥ 0.95\) \| ≥ 1.5 \| 6.00 \|/)
  })

  it('are missed if Holdfast times out', () => {
    const text = verdicts({ '1m': [run({ library: { failure: 'timeout' }, zvec: store([600]) })] })
    assert.match(text, /zvec, Clustered 1M \| ≥ 1 \| timeout \(600 s\) \| \*\*missed\*\* \|/)
  })
})

describe('the vector results on the page', () => {
  const stores = {
    holdfast: store([200]),
    pgvector: store([100]),
    released: { failure: 'timeout' },
  } as const
  const results = { ...NONE, '1m': [run(stores)] }

  it('show losses in bold, and a peer that timed out', () => {
    const text = renderServers(results)
    assert.match(text, /1 client \| 5,000 \|\n.*pgvector \| \*\*0.50×\*\* \|\n.*gRPC \| – \|/)
    assert.match(text, /index, s \| 10 \|\n.*pgvector \| 1.00× \|/)
    const late = renderServers({ ...NONE, '1m': [run({ ...stores, pgvector: { failure: 'timeout' } })] })
    assert.match(late, /index, s \| 10 \|\n.*pgvector \| timeout \(600 s\) \|/)
  })

  it('show the recall with the default ef', () => {
    assert.match(renderServers(results), /Default `ef`: recall \| 0.972 \|/)
  })

  it('plot each sweep from a recall of 0.8, with higher rates towards the top', () => {
    const [, panel = ''] = renderPlot(results).split('<g transform=')
    const lines = [...panel.matchAll(/points="([^"]*)"/g)].map(([, points]) => points)
    assert.deepEqual(lines, ['0,0.1 240,195', '0,0.1 240,195'])
  })
})
