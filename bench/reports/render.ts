/** `npm run bench:render`: fills the generated blocks of the pages from the saved results. */
import { writePages } from './pages.ts'

writePages()
