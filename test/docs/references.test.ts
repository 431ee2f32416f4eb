import { readFileSync } from 'node:fs'
import test from 'ava'
import { LABELS } from '../../src/common/rules/label-table.js'
import { REFERENCES } from './references/index.js'
import { labelsPage } from './references/labels.js'

for (const [path, generate] of Object.entries(REFERENCES))
  test(`${path} is up to date`, async (t) => {
    t.true(readFileSync(path, 'utf8') === (await generate()), 'it is stale: run "npm run docs"')
  })

test('each label is in a table of the reference', (t) => {
  const page = labelsPage()
  t.deepEqual(
    Object.keys(LABELS).filter((name) => !LABELS[name]!.isObsolete && !page.includes(`\n| \`${name}\` |`)),
    [],
  )
})
