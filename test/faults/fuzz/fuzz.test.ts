/** Short seeded runs of every fuzz target. */
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { describeFinding, type Format, Fuzzer } from './fuzzer.ts'
import { NO_MUTATION } from './mutator.ts'
import { TARGETS } from './targets.ts'

const SEED = 1
const CASES: Readonly<Record<string, number>> = {
  resp: 2_000,
  call: 5_000,
  filter: 3_000,
  dump: 1_000,
  peer: 3_000,
  manifest: 1_000,
  index: 500,
}

async function run(target: string, fuzzer: Fuzzer, cases: number): Promise<void> {
  for (let index = 0; index < cases; index++) await fuzzer.runCase(index)
  const failures = [...fuzzer.findings.values()].map((finding) => describeFinding(target, SEED, finding))
  assert(failures.length === 0, failures.join('\n'))
}

for (const [target, load] of TARGETS) {
  const cases = CASES[target] ?? assert.fail(`no case count for ${target}`)

  test(`${target}: the corpus is valid without mutation`, async () => {
    const fuzzer = new Fuzzer(await load(), SEED, () => NO_MUTATION)
    await run(target, fuzzer, cases / 10)
    for (const [format, counts] of fuzzer.counts) assert.equal(counts.accepted, counts.cases, format)
  })

  test(`${target}: mutated inputs are accepted or rejected cleanly`, async () => {
    const fuzzer = new Fuzzer(await load(), SEED)
    await run(target, fuzzer, cases)
    for (const [format, counts] of fuzzer.counts)
      assert(counts.accepted > 0 && counts.accepted < counts.cases, `${format}: ${JSON.stringify(counts)}`)
  })
}

test('a failure is reported once, and its case number reproduces it', async () => {
  const faulty: Format = {
    name: 'faulty',
    input: (_, mutate) => mutate.bytes('abcdef'),
    check: (input) => (input.includes('\xff') ? assert.fail('planted') : true),
  }
  const [long, single] = [new Fuzzer([faulty], SEED), new Fuzzer([faulty], SEED)]
  for (let index = 0; index < 100; index++) await long.runCase(index)
  const [finding, ...others] = long.findings.values()
  assert(finding !== undefined && others.length === 0)
  await single.runCase(finding.index)
  assert.deepEqual(
    [...single.findings.values()].map(({ input }) => input),
    [finding.input],
  )
})
