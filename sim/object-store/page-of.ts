/** The listing of the simulated services. */
import type { Page, PageRequest, StoredObject } from '../../src/env-node/object-store/object-driver.ts'

/** Returns all wanted objects in one page. */
export function pageOf(stored: Iterable<StoredObject>, { prefix, after, limit }: PageRequest): Page {
  const objects = [...stored]
    .map(({ info }) => info)
    .filter(({ name }) => name.startsWith(prefix) && name > after)
    .sort((left, right) => (left.name < right.name ? -1 : 1))
  return { objects: objects.slice(0, limit), next: undefined }
}
