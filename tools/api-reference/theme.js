/** A Markdown theme with one heading for each method. The default has one for every overload, result and tag. */
import { Converter, PageKind, ReflectionKind, Slugger } from 'typedoc'
import { MarkdownTheme, ModuleRouter } from 'typedoc-plugin-markdown'

/** Signatures are printed as declared, because the compiler expands the inferred row types into their definitions. */
const declarations = new Map()

/** The main entry is too long for one page, so each of its interfaces and classes gets a page of its own. */
function hasOwnPage(reflection) {
  return reflection.kindOf(ReflectionKind.ClassOrInterface) && reflection.parent.name === 'holdfast'
}

function renderSignatures(context, { signatures }) {
  const texts = signatures.map((signature) => declarations.get(signature))
  const blocks = []
  for (const [at, { comment }] of signatures.entries()) {
    // An overload without a comment shares that of the previous one.
    if (at === 0 || comment !== undefined) blocks.push({ code: [], comment })
    blocks.at(-1).code.push(texts[at])
  }
  const words = new Set(texts.join(' ').match(/\b[A-Z]\w+/g))
  const { model } = context.page
  const links = (hasOwnPage(model) ? model.parent : model).children
    .filter(({ name }) => words.has(name))
    .map((type) => `[${type.name}](${context.urlTo(type)})`)
  return [
    ...blocks.flatMap(({ code, comment }) => [
      ['```ts', ...code, '```'].join('\n'),
      comment === undefined
        ? ''
        : context.partials.comment(comment).replace('**Throws**\n\n', '**Throws:** '),
    ]),
    links.length === 0 ? '' : `Types: ${links.join(', ')}`,
  ].join('\n\n')
}

class CompactTheme extends MarkdownTheme {
  getRenderContext(page) {
    const context = super.getRenderContext(page)
    context.partials.signatures = (model) => renderSignatures(context, model)
    return context
  }
}

class HeadingRouter extends ModuleRouter {
  buildChildPages(reflection, pages) {
    if (!hasOwnPage(reflection)) return super.buildChildPages(reflection, pages)
    const url = `${reflection.name}.md`
    this.fullUrls.set(reflection, url)
    this.sluggers.set(reflection, new Slugger(this.sluggerConfiguration))
    pages.push({ kind: PageKind.Reflection, model: reflection, url })
    for (const member of reflection.children ?? []) this.buildAnchors(member, reflection)
  }

  /** `Json` is the second heading of its name, after `json()`. The default router also counts members without a heading. */
  buildPages(project) {
    const pages = super.buildPages(project)
    for (const [target, url] of this.fullUrls)
      if (target.name === 'Json') {
        this.fullUrls.set(target, url.replace(/#.*/, '#json-1'))
        this.anchors.set(target, 'json-1')
      }
    return pages
  }
}

export function installTheme(application) {
  application.renderer.defineRouter('headings', HeadingRouter)
  application.renderer.defineTheme('compact', CompactTheme)
  application.converter.on(Converter.EVENT_CREATE_SIGNATURE, (_context, signature, node) => {
    if (node === undefined) return
    const text = node.getSourceFile().text.slice(node.getStart(), node.body?.pos ?? node.end)
    declarations.set(
      signature,
      node.body ? text.replace(/^export (async )?/, '') : text.replaceAll('\n  ', '\n'),
    )
  })
  // An interface links to its base instead of repeating the members.
  application.converter.on(Converter.EVENT_RESOLVE_BEGIN, ({ project }) => {
    for (const member of Object.values(project.reflections))
      if (member.isDeclaration() && member.flags.isInherited) project.removeReflection(member)
  })
}
