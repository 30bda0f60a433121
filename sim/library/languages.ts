/** Replaces texts in one language, and searches them through any node by another form of one of their words. */
import assert from 'node:assert/strict'
import { Application, failureOf, type LibraryWorkload, type LibraryWorld } from './application.ts'

/** Each query matches only the text beside it. */
const TEXTS = {
  chinese: [
    ['北京市的天气', '北京'],
    ['我们用微信', '微信'],
    ['他的信', '信'],
  ],
  german: [
    ['die Häuser', 'das Haus'],
    ['das Buch', 'die Bücher'],
  ],
  russian: [
    ['с книгами', 'книга'],
    ['в городах', 'с городом'],
  ],
  french: [
    ["l'e\u0301le\u0300ve", 'les élèves'],
    ['les écoles', "l'école"],
  ],
} as const
const KEYS = 4
const PAUSE_MS_MAX = 1_500

export class Languages implements LibraryWorkload {
  readonly #application: Application
  readonly #done: Promise<number>

  constructor(world: LibraryWorld) {
    this.#application = new Application(world, 'languages')
    this.#done = this.#run(this.#application)
  }

  async verify(): Promise<number> {
    const searches = await this.#done
    await this.#application.close()
    return searches
  }

  async #run(application: Application): Promise<number> {
    const { random } = application
    const analyzer = random.pick(Object.keys(TEXTS) as (keyof typeof TEXTS)[])
    const { tables } = await application.db
    const texts = await application.retry(() => tables.create('languages', { analyzer }))
    const stored = new Map<unknown, string>()
    // A failed write may still apply later, so its key is never checked again.
    const uncertain = new Set<unknown>()
    let searches = 0
    const step = async (): Promise<void> => {
      const [text, query] = random.pick<readonly [string, string]>(TEXTS[analyzer])
      const id = uncertain.size + random.below(KEYS)
      stored.set(id, text)
      await texts.upsert([{ id, text }]).catch((error: unknown) => {
        failureOf(error)
        uncertain.add(id)
      })
      const hits = await application.retry(() => texts.search(query, { limit: stored.size }))
      const certain = (ids: readonly unknown[]): Set<unknown> =>
        new Set(ids.filter((one) => !uncertain.has(one)))
      const expected = [...stored.keys()].filter((one) => stored.get(one) === text)
      assert.deepEqual(certain(hits.map((hit) => hit.id)), certain(expected), `the hits of '${query}'`)
      searches += 1
    }
    await application.repeat(PAUSE_MS_MAX, step)
    await step()
    return searches
  }
}
