/** Splits Markdown or plain text into passages, because embedding models are trained on short texts. */
const CHUNK_CHARS = 1_000
/** Splits a long paragraph between words where possible. */
const FRAGMENT = new RegExp(`\\S.{0,${CHUNK_CHARS - 1}}(?!\\S)|\\S{${CHUNK_CHARS}}`, 'gsu')
/** Captures the label of a link. Code such as `handlers[0](event)` is no link. */
const CODE_OR_LINK = /`[^`]*`|(?<![\w\])])\[([^[\]]*)\]\([^()\s]*\)/g

/** `headings` has the section's heading and those above it, indexed by level. */
type Section = { readonly headings: readonly string[]; readonly lines: string[] }

/** Each chunk starts with the headings of its section. */
export function splitChunks(markdown: string): string[] {
  return splitSections(markdown).flatMap(({ headings, lines }, at, sections) => {
    const title = headings.filter(Boolean).join(' › ')
    const paragraphs = lines.join('\n').split('\n\n')
    const bodies: string[] = []
    for (const fragment of paragraphs.flatMap((paragraph) => paragraph.trim().match(FRAGMENT) ?? [])) {
      const fits = bodies.length > 0 && `${bodies.at(-1)}${fragment}`.length <= CHUNK_CHARS
      bodies.push(fits ? `${bodies.pop()}\n\n${fragment}` : fragment)
    }
    // A heading without text is a chunk, unless a subsection repeats it.
    const hasSubsection = (sections[at + 1]?.headings.length ?? 0) > headings.length
    if (bodies.length === 0 && title !== '' && !hasSubsection) return [title]
    return bodies.map((body) => `${title}\n\n${body}`.trimStart())
  })
}

/** Removes link targets, which would only add noise. A code block has neither links nor headings. */
function splitSections(markdown: string): Section[] {
  let section: Section = { headings: [], lines: [] }
  const sections = [section]
  let isCode = false
  for (const source of markdown.split(/\r\n?|\n/)) {
    if (/^\s*(```+[^`]*$|~~~)/.test(source)) isCode = !isCode
    const line = isCode ? source : source.replace(CODE_OR_LINK, (code, label?: string) => label ?? code)
    const [, marks, heading] = /^(#{1,6}) (.{1,200})$/.exec(line) ?? []
    if (isCode || marks === undefined || heading === undefined) {
      section.lines.push(line.trimEnd())
      continue
    }
    const headings = section.headings.slice(0, marks.length)
    headings[marks.length] = heading.trim()
    section = { headings, lines: [] }
    sections.push(section)
  }
  return sections
}
