import type { Feature } from '../../feature/index.js'
import { copyProblems } from './problems.js'
import { admitToCopy } from './seal.js'

/** Sealed copies of projects. The feature `stacks` deploys and removes them. */
export const copies: Feature = { admission: { validateService: admitToCopy }, problems: [copyProblems] }
