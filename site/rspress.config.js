/** Configures the manual's static site, which `npm run site` builds. Rspress fails the build on a broken link, anchor or image. */
import path from 'node:path'
import manifest from '../package.json' with { type: 'json' }
import { makeSidebar } from './sidebar.ts'
import { stagePages } from './stage-pages.ts'

const root = path.join(import.meta.dirname, 'pages')
const pages = stagePages(path.dirname(import.meta.dirname), root)

/**
 * Rspress opens a search result by its route, which lacks .html, so a plain web server could not reload that address.
 * It writes the search index between these two hooks, and its router then needs the routes as they were.
 */
const searchLinks = {
  name: 'search-links',
  modifySearchIndexData(indexed) {
    for (const page of indexed) if (!page.routePath.endsWith('/')) page.routePath += '.html'
  },
  extendPageData(page) {
    page.routePath = page.routePath.replace(/\.html$/, '')
  },
}

// oxlint-disable-next-line import/no-default-export -- Rspress reads the default export
export default {
  root,
  outDir: 'dist',
  base: process.env.SITE_BASE ?? '/',
  title: 'Holdfast',
  description: manifest.description,
  llms: false,
  sitemap: false,
  // Links end in .html, so that a web server needs no rewrite rules.
  route: { cleanUrls: false },
  // An example often ends its line with the result, which would be out of sight without wrapping.
  markdown: { defaultWrapCode: true, shiki: { fallbackLanguage: 'text' } },
  globalStyles: path.join(import.meta.dirname, 'styles.css'),
  plugins: [searchLinks],
  themeConfig: {
    nav: [{ text: `Changelog (${manifest.version})`, link: '/CHANGELOG' }],
    sidebar: { '/': makeSidebar(pages) },
  },
}
