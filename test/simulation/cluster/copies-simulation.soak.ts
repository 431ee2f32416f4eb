// npm run soak -- copies-simulation [SEQUENCES] [--seed N] [--batch SIZE] [--sequence STEPS] [--short] [--no-shrink] [--trace]
// The actions and checks of the copies soak on the simulated cluster: docs/internals/copies-soak.md.

import { readOptions, search } from '../../integration/copies/search.js'
import { simulateBatch } from './copies/driver.js'

process.exit((await search(readOptions({ sequences: 1000, batchSize: 4 }), simulateBatch)) ? 0 : 1)
