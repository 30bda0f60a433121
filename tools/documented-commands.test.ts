import assert from 'node:assert/strict'
import { it } from 'node:test'
import { makeProgram } from '../src/cli/program.ts'
import { checkCommandLines, checkShortForms } from './documented-commands.ts'
import { readSourceFiles } from './source-files.ts'

const unused = () => assert.fail('no command runs')
const program = makeProgram(
  { environment: {}, processId: 1, write: unused, writeError: unused, exit: unused },
  unused,
)

it('reports unknown commands and flags', () => {
  for (const [text, problem] of [
    ['Run `holdfast restore --redis`.', 'holdfast has no command restore'],
    ["hint: 'Run holdfast backup repair.'", 'backup has no command repair'],
    ['npx holdfast backup list --from "$STORE" \\\n  --prefix old:', 'list has no flag --prefix'],
    ['kubectl exec holdfast-0 -- holdfast doctor --fix', 'doctor has no flag --fix'],
    ['bin/holdfast import rows.csv --match a', 'files has no flag --match'],
    ['`backup verify --at`', 'verify has no flag --at'],
    ['`--colour NAME`', 'no command has --colour'],
  ] as const) {
    const file = { path: 'a.md', text }
    assert.deepEqual(
      [...checkCommandLines(file, program), ...checkShortForms(file, program)],
      [`a.md: ${problem}`],
    )
  }
})

it('the documents, deployment files, examples and messages name only existing commands and flags', () => {
  // The changelog also names the commands that have been removed.
  const files = readSourceFiles().filter(
    ({ path }) => /^(src|deploy|examples)\/(?!.*\.test\.)|\.md$/.test(path) && path !== 'CHANGELOG.md',
  )
  // The other pages also name the flags of benchmarks and tests.
  const manual = files.filter(({ path }) => /^(README|docs\/(?!internals|reference\/performance))/.test(path))
  assert(manual.length > 0)
  assert.deepEqual(
    [
      ...files.flatMap((file) => checkCommandLines(file, program)),
      ...manual.flatMap((file) => checkShortForms(file, program)),
    ],
    [],
  )
})
