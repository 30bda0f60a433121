/** Validates Geometry values: well-known text (WKT) of the seven OGC simple feature types. Values are stored as written. */

const TOKEN = /\s*([A-Za-z]+|[-+]?(?:\d+(?:\.\d*)?|\.\d+)(?:[eE][-+]?\d+)?(?=[\s,)])|[(),]|$)/y
const TYPE =
  /^(POINT|LINESTRING|POLYGON|MULTIPOINT|MULTILINESTRING|MULTIPOLYGON|GEOMETRYCOLLECTION)(ZM|Z|M)?$/
const DEPTH_MAX = 32

class InvalidText extends Error {}

/** Null if the text is valid; otherwise what is wrong with it. */
export function wellKnownTextProblem(text: string): string | null {
  try {
    new Reader(text).read()
    return null
  } catch (error) {
    if (!(error instanceof InvalidText)) throw error
    return `'${text.slice(0, 40)}' is not a geometry in well-known text (WKT): ${error.message}`
  }
}

class Reader {
  readonly #text: string
  #next = 0
  /** In upper case; empty at the end of the text. */
  #token = ''

  constructor(text: string) {
    this.#text = text
  }

  read(): void {
    this.#advance()
    this.#geometry(0)
    if (this.#token !== '') throw new InvalidText(`unexpected '${this.#token}' after its end`)
  }

  #advance(): string {
    const taken = this.#token
    TOKEN.lastIndex = this.#next
    const match = TOKEN.exec(this.#text)
    if (match === null) throw new InvalidText(`cannot read character ${this.#next + 1}`)
    this.#token = (match[1] as string).toUpperCase()
    this.#next = TOKEN.lastIndex
    return taken
  }

  #skip(token: string): boolean {
    if (this.#token !== token) return false
    this.#advance()
    return true
  }

  #geometry(depth: number): void {
    if (depth > DEPTH_MAX) throw new InvalidText(`collections nest at most ${DEPTH_MAX} deep`)
    const [, type, suffix] = TYPE.exec(this.#advance()) ?? []
    if (type === undefined) throw new InvalidText('expected a type, as in POINT (1 2)')
    if (suffix === undefined && ['Z', 'M', 'ZM'].includes(this.#token)) this.#advance()
    if (type === 'POINT') this.#point()
    else if (type === 'LINESTRING') this.#line()
    else if (type === 'POLYGON') this.#polygon()
    else if (type === 'MULTIPOINT')
      this.#list(() => (/\d/.test(this.#token) ? this.#position() : this.#point()))
    else if (type === 'MULTILINESTRING') this.#list(() => this.#line())
    else if (type === 'MULTIPOLYGON') this.#list(() => this.#polygon())
    else this.#list(() => this.#geometry(depth + 1))
  }

  #list<Item>(readItem: () => Item): readonly Item[] {
    if (this.#skip('EMPTY')) return []
    if (!this.#skip('(')) throw new InvalidText("expected '(' or EMPTY")
    const items = [readItem()]
    while (this.#skip(',')) items.push(readItem())
    if (!this.#skip(')')) throw new InvalidText("expected ',' or ')'")
    return items
  }

  #position(): readonly number[] {
    const numbers: number[] = []
    while (/\d/.test(this.#token)) numbers.push(Number(this.#advance()))
    if (numbers.length < 2 || numbers.length > 4 || !numbers.every(Number.isFinite))
      throw new InvalidText('a position has two to four finite numbers')
    return numbers
  }

  #point(): void {
    if (this.#list(() => this.#position()).length > 1) throw new InvalidText('a point has one position')
  }

  #line(): void {
    if (this.#list(() => this.#position()).length === 1)
      throw new InvalidText('a line has at least two positions')
  }

  #polygon(): void {
    for (const ring of this.#list(() => this.#list(() => this.#position()))) {
      const [first = [], last = []] = [ring[0], ring.at(-1)]
      if (ring.length < 4 || first[0] !== last[0] || first[1] !== last[1])
        throw new InvalidText('a ring has at least four positions and ends where it starts')
    }
  }
}
