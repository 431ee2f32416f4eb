import { join } from 'node:path'
import { SHOALD as fromCheckout } from '../../src/lab/index.js'

/** The program as packages have it, made by scripts/test.mjs; undefined where a test runs by itself. */
export const STAGED = process.env.SHOAL_STAGED

/** The daemon of labs. */
export const SHOALD = STAGED === undefined ? fromCheckout : join(STAGED, 'bin/shoald')
