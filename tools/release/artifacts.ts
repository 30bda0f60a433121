/** Packs the files of a release from `source`, an export of its commit, into `directory`. */
import { createHash } from 'node:crypto'
import { createReadStream, readdirSync, readFileSync, renameSync, writeFileSync } from 'node:fs'
import { join, normalize } from 'node:path'
import { pipeline } from 'node:stream/promises'
import { HOLDFAST_VERSION } from '../../src/base/version.ts'
import { output, ReleaseError, run, succeeds } from './commands.ts'
import type { Check } from './source-checks.ts'

export type ImageBuilder = 'buildah' | 'docker'

const IMAGE = `holdfast:${HOLDFAST_VERSION}`
const DOCKERFILE = 'deploy/docker/Dockerfile'

export function findImageBuilder(root: string): ImageBuilder {
  if (succeeds(root, 'buildah', '--version')) return 'buildah'
  // Unlike `docker --version`, this fails if no engine is running.
  if (succeeds(root, 'docker', 'info')) return 'docker'
  throw new ReleaseError(
    'the image needs Buildah or a running Docker engine, and neither was found. Install one, or pass --without-image',
  )
}

export function findHelm(root: string): string {
  const helm = [join(root, '.programs/helm/bin/helm'), 'helm'].find((path) => succeeds(root, path, 'version'))
  if (helm !== undefined) return helm
  throw new ReleaseError('the chart needs Helm. Install it, or run: bash tools/setup-conda.sh helm')
}

/** Returns the path of the tarball. The `prepare` script installs the locked dependencies and builds dist/. */
export function packPackage(source: string, directory: string): string {
  run(source, 'npm', 'pack', '--loglevel=error', '--pack-destination', directory)
  return join(directory, `holdfast-${HOLDFAST_VERSION}.tgz`)
}

export function tarballChecks(source: string, tarball: string): Check[] {
  const paths = output(source, 'tar', '-tzf', tarball).split('\n')
  const manifest = readFileSync(join(source, 'package.json'), 'utf8')
  const entryPoints = manifest.match(/(?<=")(\.\/)?dist\/[^" ]+(?=")/g) ?? []
  const required = new Set([...entryPoints.map(normalize), 'LICENSE', 'NOTICE', 'README.md', 'SECURITY.md'])
  return [
    ...[...required].map((path): Check => [`the tarball has ${path}`, paths.includes(`package/${path}`)]),
    ['the tarball has no tests', !paths.some((path) => path.includes('.test.'))],
  ]
}

/** Also renders the packed chart, which needs no Kubernetes cluster. */
export function packChart(helm: string, source: string, directory: string): void {
  const chart = join(directory, `holdfast-chart-${HOLDFAST_VERSION}.tgz`)
  // Helm gives the file the same name as npm gives the package.
  output(source, helm, 'package', 'deploy/helm/holdfast')
  renameSync(join(source, `holdfast-${HOLDFAST_VERSION}.tgz`), chart)
  const values = '--set=image.repository=holdfast,auth.existingSecret=holdfast-auth'
  if (!output(source, helm, 'template', 'holdfast', chart, values).includes(IMAGE))
    throw new ReleaseError(`the chart does not use the image ${IMAGE}`)
}

/** Builds the image for this host's architecture, and saves it in the format of `docker load`. */
export function packImage(builder: ImageBuilder, source: string, directory: string): void {
  const architecture = process.arch === 'x64' ? 'amd64' : process.arch
  const archive = join(directory, `holdfast-image-${HOLDFAST_VERSION}-${architecture}.tar`)
  const build = ['build', '--file', DOCKERFILE, '--tag', IMAGE]
  if (builder === 'docker') {
    run(source, 'docker', ...build, '.')
    run(source, 'docker', 'save', '--output', archive, IMAGE)
  } else {
    // Buildah's default format, OCI, would drop the HEALTHCHECK.
    run(source, 'buildah', ...build, '--format', 'docker', '--ignorefile', `${DOCKERFILE}.dockerignore`, '.')
    run(source, 'buildah', 'push', `localhost/${IMAGE}`, `docker-archive:${archive}:${IMAGE}`)
  }
  run(source, 'gzip', '--no-name', archive)
}

/** Writes SHA256SUMS in the format of `sha256sum --check`, and returns its text. */
export async function writeChecksums(directory: string): Promise<string> {
  let sums = ''
  for (const name of readdirSync(directory).sort()) {
    const hash = createHash('sha256')
    await pipeline(createReadStream(join(directory, name)), hash)
    sums += `${hash.digest('hex')}  ${name}\n`
  }
  writeFileSync(join(directory, 'SHA256SUMS'), sums)
  return sums
}
