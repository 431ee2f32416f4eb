// npm run docs
import { writeFileSync } from 'node:fs'
import { REFERENCES } from './index.js'

for (const [path, generate] of Object.entries(REFERENCES)) writeFileSync(path, await generate())
