// Settings that are typed into compose.shoal.yaml, and the variables that a copy keeps.
import test from 'ava'
import { projectUpdates } from '../../../src/cli/deploy/image-updates.js'
import { misplacedSettings } from '../../../src/cli/deploy/misplaced-settings.js'
import { protectionLabels, settingsText } from '../../../src/cli/deploy/protection.js'
import { sealLines } from '../../../src/cli/deploy/sealed-project.js'
import { updateChanges } from '../../../src/cli/protect/updates.js'
import { projectOf } from '../../compose/support.js'

const SETTINGS = '{ volume_labels: { shoal.backup: daily } }'
const projectWith = (top: string, service = '') => projectOf(`${top}\nservices: { db: { image: a, ${service} } }`)

test('settings that are misspelt or indented are named with their line', (t) => {
  for (const [top, service, expected] of [
    [`x-Shoal: ${SETTINGS}`, '', /^\/p\/compose.yaml:1:\d+: x-Shoal: .*rename it to x-shoal$/],
    ['x-shaol: { updates: weekly }', '', /x-shaol: .*rename/],
    [`x-settings: ${SETTINGS}`, '', /x-settings: .*rename/],
    ['', `x-shoal: ${SETTINGS}`, /:2:\d+: services.db.x-shoal: .*move it to the top level/],
    ['', 'deploy: { x-shoal: { updates: notify } }', /services.db.deploy.x-shoal/],
    [`x-settings: &a ${SETTINGS}\nx-shoal: *a`, '', /^$/],
    ['x-common: { restart: always }', 'x-other: { updates: no }', /^$/],
  ] as const)
    t.regex(misplacedSettings(projectWith(top, service)).join(), expected)
})

test('the file takes the words of the flags, and the leader gets their schedule', (t) => {
  const project = projectWith('x-shoal: { updates: Weekly, volume_labels: { shoal.backup: daily } }')
  t.is(projectUpdates(project)!.schedule, '0 3 * * 0')
  t.is(JSON.parse(settingsText(project)).updates, '0 3 * * 0')
  t.deepEqual(protectionLabels(project), { 'shoal.backup': '0 3 * * *' })
  t.is(projectUpdates(projectWith('x-shoal: { updates: None }')), null)
  t.throws(() => updateChanges(projectWith('x-shoal: { updates: monthly }'), {}, {}), {
    message: /^\/p\/compose.yaml:1:\d+: x-shoal.updates: use notify, hourly, daily, weekly, none/,
  })
})

test("a copy's plan names the variables that have a domain of its source", (t) => {
  const environment = `URL: 'https://Shop.test/a', API: 'api.shop.test:443', HOSTS: 'a,shop.test', MAIL: a@shop.test,
    OTHER: myshop.test, LONGER: shop.test.example`
  const project = projectWith('', `labels: { shoal.domain: 'shop.test:80' }, environment: { ${environment} }`)
  const lines = sealLines(project, { Source: 'shop', IsOpen: false, Domains: {} })
  t.regex(lines.at(-1)!, /^ {2}db has shop.test in URL, API, HOSTS, so its links/)
})
