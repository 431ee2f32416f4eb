// npm run soak -- seeds [ROUNDS] [WORD...]: the test files that call `testSeed`, with a new seed in each round.
import { spawnSync } from 'node:child_process'
import { readdirSync, readFileSync } from 'node:fs'
import { soakSeed } from '../support/seed.js'

const [rounds = '10', ...words] = process.argv.slice(2)
if (!(Number(rounds) >= 1)) throw new Error(`"${rounds}" is no number of rounds`)
const files = readdirSync('test', { recursive: true, encoding: 'utf8' })
  .filter((file) => file.endsWith('.test.ts') && (words.length === 0 || words.some((word) => file.includes(word))))
  .filter((file) => readFileSync(`test/${file}`, 'utf8').includes('testSeed('))
  .map((file) => `test/${file.replace(/ts$/, 'js')}`)
if (files.length === 0) throw new Error(`no randomized test has ${words.join(' or ')} in its path`)

for (let round = 0; round < Number(rounds); round++) {
  const env = { ...process.env, SHOAL_SEED: String(soakSeed()) }
  if (spawnSync(process.execPath, ['scripts/test.mjs', ...files], { env, stdio: 'inherit' }).status !== 0)
    process.exit(1)
}
