// The normal form of every case, and the hashes of its containers, beside what docker compose 2.26 made of them (record.ts).
import { existsSync, readFileSync } from 'node:fs'
import { Ajv } from 'ajv'
import test from 'ava'
import { parse } from 'yaml'
import { configHash, projectYaml } from '../../src/compose/index.js'
import { skip } from '../support/skip.js'
import { readCases, readRecorded } from './cases.js'
import { loadCase } from './support.js'

/** Where Shoal differs, and why. */
const DIFFERENT: Readonly<Record<string, string>> = {
  clickhouse: 'docker leaves out create_host_path: false; here it is kept, since the default is true from Compose 5 on',
  dates: 'docker rewrites a date in a label ("2024-01-01 00:00:00 +0000 UTC"); here it stays as it was written',
  'x-keys-in-maps': 'docker loses labels and variables whose names begin with x-; here they are kept',
  'quoted-mode': 'docker reads the quoted mode "0440" as the decimal number 440; here it is octal, as without quotes',
  'special-characters': 'docker writes emoji as escapes; the text is the same',
  'strings-that-look-odd': 'docker writes << as a value without quotes; the text is the same',
}

/** Their hash is taken once the other service's container is known: plan.test.ts. */
const REFERRING = ['namespaces', 'vpn-sidecar']

const recorded = readRecorded()
const cases = readCases().filter((c) => c.name in recorded)

test('there are enough cases', (t) => {
  t.true(cases.length >= 150, `${cases.length}`)
})

for (const c of cases)
  test(c.name, (t) => {
    const project = loadCase(c)
    const { config, hashes } = recorded[c.name]!
    const own = Object.fromEntries(Object.keys(hashes).map((s) => [s, configHash(project.services[s]!)]))
    if (c.name in DIFFERENT) return void t.not(projectYaml(project), config, 'no longer different')
    t.deepEqual(parse(projectYaml(project)), parse(config))
    t.is(projectYaml(project), config)
    if (!REFERRING.includes(c.name)) t.deepEqual(own, hashes)
  })

const SCHEMA = '../shared/spec/compose/compose-spec.json'

test('normal forms are what the Compose specification allows', (t) => {
  if (!existsSync(SCHEMA)) return skip(t, `${SCHEMA} is not here`)
  const schema = JSON.parse(readFileSync(SCHEMA, 'utf8')) as { $schema?: string }
  delete schema.$schema
  const validate = new Ajv({ strict: false, validateFormats: false }).compile(schema)
  for (const c of cases)
    t.true(validate(parse(projectYaml(loadCase(c)))), `${c.name}: ${JSON.stringify(validate.errors?.slice(0, 2))}`)
})
