/**
 * The manual is written to be read in the repository and the package: a folder's index is README.md, and a page can link to any
 * shipped file. A site needs index.md, and has only pages and images. It is therefore built from a copy with adjusted names and links.
 */
import { cpSync, globSync, mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import path from 'node:path'

/** Maps the path of each page in the site, such as `docs/guide/keys.md`, to its Markdown. */
export type Pages = ReadonlyMap<string, string>

const SOURCES = [
  '{README,CHANGELOG,SECURITY}.md',
  'docs/README.md',
  'docs/{guide,clients,operations,reference}/**/*.md',
]
/** Matches a relative link or image. It also matches code, so that text like `a[i](x)` in it is not taken for a link. */
const CODE_OR_LINK = /```[\s\S]*?```|`[^`\n]*`|\[([^\]]+)\]\((?![a-z]+:)([^)\s#]+)(#[^)\s]*)?\)/g

/** Replaces `directory` with the pages and images of the site. */
export function stagePages(project: string, directory: string): Pages {
  rmSync(directory, { recursive: true, force: true })
  cpSync(path.join(project, 'docs/images'), path.join(directory, 'docs/images'), { recursive: true })
  const pages = new Map<string, string>()
  for (const source of globSync(SOURCES, { cwd: project }).sort()) {
    const text = readFileSync(path.join(project, source), 'utf8')
    pages.set(withIndexName(source), adjustLinks(source, text))
  }
  for (const [page, text] of pages) {
    mkdirSync(path.join(directory, path.dirname(page)), { recursive: true })
    writeFileSync(path.join(directory, page), text)
  }
  return pages
}

/** Points links to README.md at index.md, and replaces a link to a file that is not a page with its path in the package. */
function adjustLinks(source: string, text: string): string {
  return text.replace(CODE_OR_LINK, (match, label: string, target?: string, anchor: string = '') => {
    if (target === undefined) return match
    // Without a leading dot, the bundler takes an image's path for the name of a package.
    if (target.includes('images/')) return `[${label}](./${target})`
    if (target.endsWith('.md')) return `[${label}](${withIndexName(target)}${anchor})`
    const file = path.posix.join(path.posix.dirname(source), target)
    return file.endsWith(label.replaceAll('`', '')) ? `\`${file}\`` : `${label} (\`${file}\`)`
  })
}

export function withIndexName(file: string): string {
  return file.replace(/README\.md$/, 'index.md')
}
