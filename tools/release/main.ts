/**
 * Builds and checks the files of a release from its tag: the package, the chart, the image and their checksums. It publishes
 * nothing; .github/workflows/release.yml runs it, and attaches the files to the release.
 *
 * The files are built from an export of the commit, so that no ignored file of the checkout can enter them. They appear in the
 * output directory only after every step has passed.
 */
import { cpSync, existsSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { Command, Option } from 'commander'
import { PROJECT_ROOT } from '../source-files.ts'
import {
  findHelm,
  findImageBuilder,
  packChart,
  packImage,
  packPackage,
  tarballChecks,
  writeChecksums,
} from './artifacts.ts'
import { ReleaseError, run } from './commands.ts'
import { followQuickStart } from './quick-start.ts'
import { contentChecks, gitChecks, requireAll, versionChecks } from './source-checks.ts'

type Flags = { readonly check?: true; readonly out?: string; readonly withoutImage?: true }

const announce = (step: string): void => console.log(`\n== ${step} ==`)

async function release(tag: string | undefined, flags: Flags): Promise<void> {
  if (tag === undefined && !flags.check) throw new ReleaseError('name the tag to release, or pass --check')
  announce('source')
  requireAll([
    ...gitChecks(PROJECT_ROOT, tag),
    ...versionChecks(PROJECT_ROOT),
    ...contentChecks(PROJECT_ROOT),
  ])
  if (tag === undefined || flags.check) return
  const out = resolve(flags.out ?? join(PROJECT_ROOT, 'artifacts', tag))
  if (existsSync(out))
    throw new ReleaseError(`${out} exists. Delete it, or choose another directory with --out`)
  const scratch = mkdtempSync(join(tmpdir(), 'holdfast-release-'))
  try {
    const artifacts = await build(tag, scratch, flags)
    cpSync(artifacts, out, { recursive: true })
  } finally {
    rmSync(scratch, { recursive: true, force: true })
  }
  console.log(`The files of ${tag} are in ${out}${flags.withoutImage ? ', without the image' : ''}.`)
}

/** Returns the directory with the finished files. */
async function build(tag: string, scratch: string, { withoutImage }: Flags): Promise<string> {
  // Report a missing program before the slow steps.
  const helm = findHelm(PROJECT_ROOT)
  const builder = withoutImage ? null : findImageBuilder(PROJECT_ROOT)
  const [source, artifacts] = [join(scratch, 'source'), join(scratch, 'artifacts')]
  for (const directory of [source, artifacts]) mkdirSync(directory)
  run(PROJECT_ROOT, 'git', 'archive', '--output', `${source}.tar`, `refs/tags/${tag}`)
  run(source, 'tar', '-xf', `${source}.tar`)

  announce('chart')
  packChart(helm, source, artifacts)
  announce('package')
  const tarball = packPackage(source, artifacts)
  requireAll(tarballChecks(source, tarball))
  announce('quick start')
  await followQuickStart(tarball, join(scratch, 'project'))
  if (builder !== null) {
    announce(`image, with ${builder}`)
    packImage(builder, source, artifacts)
  }
  announce('checksums')
  console.log(await writeChecksums(artifacts))
  return artifacts
}

// The nodes of the quick start would take these variables as options, and could join or back up to a real cluster.
for (const name of Object.keys(process.env)) if (name.startsWith('HOLDFAST_')) delete process.env[name]
// Ctrl-C also reaches the running step, whose failure then removes the scratch directory.
process.on('SIGINT', () => console.error('release: interrupted'))

try {
  await new Command('npm run release --')
    .description('Builds and checks the package, the chart and the image of a release. Publishes nothing.')
    .argument('[TAG]', 'the tag vVERSION, which must be checked out')
    .addOption(
      new Option('--check', 'only check the source; needs no tag').conflicts(['out', 'withoutImage']),
    )
    .option('--out <DIRECTORY>', 'a new directory for the files (default: artifacts/TAG)')
    .option('--without-image', 'leave out the image, which needs Buildah or Docker')
    .action(release)
    .parseAsync()
} catch (error) {
  if (!(error instanceof ReleaseError)) throw error
  console.error(`release: ${error.message}`)
  process.exitCode = 1
}
