/**
 * A second list of pages would go stale, so the sidebar is derived from the manual's index. Each section of the index becomes a
 * group, with its pages in the order of their first links.
 */
import assert from 'node:assert/strict'
import { type Pages, withIndexName } from './stage-pages.ts'

type Item = { readonly text: string; readonly link: string }
type Group = { readonly text: string; readonly items: readonly Item[]; readonly collapsed: boolean }

const INDEX = withIndexName('docs/README.md')
const API = 'docs/reference/api/'

/** Throws if the index omits a page of the manual. */
export function makeSidebar(pages: Pages): readonly Group[] {
  const textOf = (page: string): string => pages.get(page) ?? assert.fail(`${page} does not exist`)
  const unlisted = new Set([...pages.keys()].filter((page) => page.startsWith('docs/')))
  const groupOf = (text: string, members: readonly string[], collapsed = true): Group => ({
    text,
    collapsed,
    // A page appears only in the first group that is made with it.
    items: members.filter((page) => unlisted.delete(page)).map((page) => itemOf(page, textOf(page))),
  })
  const [introduction = '', ...sections] = textOf(INDEX).split(/^## /m)
  // The index links to the entries of the package, but not to the generated page of each interface.
  const api = groupOf(
    'API',
    [...linksOf(textOf(INDEX)), ...unlisted].filter((page) => page.startsWith(API)),
  )
  const groups = [
    groupOf('Get started', [INDEX, ...linksOf(introduction)], false),
    ...sections.map((section) => groupOf(section.slice(0, section.indexOf('\n')), linksOf(section))),
    api,
  ]
  assert(unlisted.size === 0, `docs/README.md does not list ${[...unlisted].join(', ')}`)
  return groups.filter(({ items }) => items.length > 0)
}

function linksOf(section: string): string[] {
  return [...section.matchAll(/\]\(([^)#]+\.md)/g)].map(([, target]) => `docs/${target}`)
}

function itemOf(page: string, text: string): Item {
  const title = /^# (.+)$/m.exec(text)?.[1] ?? assert.fail(`${page} has no title`)
  // Drop code marks, and the type parameters in the title of an interface.
  return { text: title.replace(/`|\\<.*/g, ''), link: `/${page.replace(/\.md$/, '.html')}` }
}
