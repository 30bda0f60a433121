/** Rewrites lists and dicts as pandas saves them in CSV cells, such as ['a', 'b'] or {7: 0.5, 'ok': True}, as JSON. */

const TOKEN = /'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*"|\b(?:True|False|None|nan)\b|\b\d+(?=:)/g
const NUMPY_SCALAR =
  /'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*"|\bnp\.\w+\(('(?:[^'\\]|\\.)*'|[^()]*)\)|\bnp\.(True|False)_/g
const ESCAPE = /\\(x[0-9a-f]{2}|u[0-9a-f]{4}|U00(?:0[0-9a-f]|10)[0-9a-f]{4}|[nrt'"\\])/g
const WORDS: Readonly<Record<string, string>> = { True: 'true', False: 'false', None: 'null', nan: 'NaN' }
const CONTROLS: Readonly<Record<string, string>> = { n: '\n', r: '\r', t: '\t' }

/**
 * Removes the wrappers that NumPy 2 prints around list items, as in np.float32(0.1). Text inside string literals is
 * unchanged.
 */
export function withoutNumpyTypes(text: string): string {
  return text.replace(NUMPY_SCALAR, (match, value?: string, word?: string) => value ?? word ?? match)
}

/** The result is not valid JSON if the text is not such a literal. */
export function pythonToJson(text: string): string {
  let stringEnd = -1
  return text.replace(TOKEN, (token: string, at: number) => {
    if (!/^['"]/.test(token)) return WORDS[token] ?? `"${token}"`
    // NumPy separates the items of an array with white space only.
    const separator = stringEnd >= 0 && /^\s+$/.test(text.slice(stringEnd, at)) ? ',' : ''
    stringEnd = at + token.length
    return separator + JSON.stringify(token.slice(1, -1).replace(ESCAPE, decodeEscape))
  })
}

function decodeEscape(_match: string, code: string): string {
  return code.length > 1 ? String.fromCodePoint(Number.parseInt(code.slice(1), 16)) : (CONTROLS[code] ?? code)
}
