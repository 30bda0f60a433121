/** Splits Markdown or plain text into passages, because embedding models are trained on short texts. */
const CHUNK_CHARS = 1_000
/** Cuts a long paragraph between words where possible. */
const PIECE = new RegExp(`\\S.{0,${CHUNK_CHARS - 1}}(?!\\S)|\\S{${CHUNK_CHARS}}`, 'gsu')

/** Each chunk starts with the heading of its section. Link targets would only add noise. */
export function splitChunks(markdown: string): string[] {
  const text = markdown.replaceAll('\r\n', '\n').replace(/\[([^[\]]*)\]\([^()\s]*\)/g, '$1')
  const chunks = text.split(/\n(?=#+ )/).flatMap((section) => {
    const heading = /^#+ .{1,200}(?=\n)/.exec(section)?.[0] ?? ''
    const paragraphs = section.slice(heading.length).split('\n\n')
    const bodies: string[] = []
    for (const piece of paragraphs.flatMap((paragraph) => paragraph.trim().match(PIECE) ?? [])) {
      const fits = bodies.length > 0 && `${bodies.at(-1)}${piece}`.length <= CHUNK_CHARS
      bodies.push(fits ? `${bodies.pop()}\n\n${piece}` : piece)
    }
    return bodies.map((body) => `${heading}\n\n${body}`.trimStart())
  })
  // A heading alone answers no question, so it is a chunk only in a file that has nothing else.
  return chunks.length > 0 ? chunks : (text.trim().match(PIECE) ?? [])
}
