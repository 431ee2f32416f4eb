import { join } from 'node:path'
import { SHOALD as fromCheckout } from '../../src/lab/index.js'

/** The program as packages have it, made by scripts/test.mjs; undefined where a test runs by itself. */
export const STAGED = process.env.SHOAL_STAGED

/** The daemon of labs. In a run of many files, it is the one that needs less CPU time (scripts/staged.mjs). */
export const SHOALD = process.env.SHOAL_TEST_DAEMON ?? (STAGED ? join(STAGED, 'bin/shoald') : fromCheckout)
