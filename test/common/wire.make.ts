// node build/test/common/wire.make.js, at each release: adds this release's messages and calls to test/data/wire.txt.
// Fields that are gone stay in the file, so that their numbers are not used again.
import { readFileSync, writeFileSync } from 'node:fs'
import { wireForms } from './wire.js'

const FILE = 'test/data/wire.txt'
const lines = new Set([...readFileSync(FILE, 'utf8').trimEnd().split('\n'), ...wireForms()])
writeFileSync(FILE, `${[...lines].join('\n')}\n`)
