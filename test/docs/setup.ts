// Adds the tests' setup and cleanup, from setup.md, to the blocks of a guide.
import { type Block, readPage } from './pages.js'

export const SETUP_PAGE = 'test/docs/setup.md'

/** Returns a page's blocks in their order, with the setup before each section and the cleanup after it. */
export function blocksWithSetup(page: string): Block[] {
  const { blocks } = readPage(page)
  const setup = readPage(SETUP_PAGE).blocks
  const setupAt = (position: 'before' | 'after', section: string): Block[] =>
    setup
      .filter((block) => `docs/manual/${block.section}` === `${page}, ${position} "${section}"`)
      .map((block) => ({ ...block, section }))
  return blocks.flatMap((block, i) => [
    ...(blocks[i - 1]?.section === block.section ? [] : setupAt('before', block.section)),
    block,
    ...(blocks[i + 1]?.section === block.section ? [] : setupAt('after', block.section)),
  ])
}
