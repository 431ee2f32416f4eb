// Settings that are typed into compose.shoal.yaml, and the variables that a copy keeps.
import test from 'ava'
import { projectUpdates } from '../../../src/cli/deploy/image-updates.js'
import { checkSettingsPlace } from '../../../src/cli/deploy/misplaced-settings.js'
import { checkedProtectionLabels, protectionLabels, settingsText } from '../../../src/cli/deploy/protection.js'
import { sealLines } from '../../../src/cli/deploy/sealed-project.js'
import { updateChanges } from '../../../src/cli/protect/updates.js'
import { projectOf } from '../../compose/support.js'

const SETTINGS = '{ volume_labels: { shoal.backup: daily } }'
const projectWith = (top: string, service = '') => projectOf(`${top}\nservices: { db: { image: a, ${service} } }`)

test('settings that are misspelt or indented are refused with their line', (t) => {
  for (const [top, service, expected] of [
    [`x-Shoal: ${SETTINGS}`, '', /^\/p\/compose.yaml:1:\d+: x-Shoal: .*rename it to x-shoal$/],
    ['x-shaol: { updates: weekly }', '', /x-shaol: .*rename/],
    [`x-settings: ${SETTINGS}`, '', /x-settings: .*rename/],
    ['', `x-shoal: ${SETTINGS}`, /:2:\d+: services.db.x-shoal: .*move it to the top level/],
    ['', 'deploy: { x-shoal: { updates: notify } }', /services.db.deploy.x-shoal/],
  ] as const)
    t.throws(() => checkSettingsPlace(projectWith(top, service)), { message: expected })
  t.notThrows(() => checkSettingsPlace(projectWith(`x-settings: &a ${SETTINGS}\nx-shoal: *a`)))
  t.notThrows(() => checkSettingsPlace(projectWith('x-common: { restart: always }', 'x-other: { updates: no }')))
})

test('a value of a label that is not understood is refused with its line', (t) => {
  const labels = (text: string) => checkedProtectionLabels(projectWith(`x-shoal: { volume_labels: { ${text} } }`))
  for (const [text, message] of [
    ['shoal.size: "20,5G"', /:1:\d+: x-shoal.volume_labels.*shoal.size=20,5G: give a size/],
    ['shoal.size: 50', /shoal.size=50: give a size/],
    ['shoal.restore-points: 1M', /=1M: M can mean minutes or months: write 1m for minutes, or days such as 30d/],
    ['shoal.restore-points: 90d', /from 1m to 30d/],
    ['shoal.backup.max-pause: 2M', /minutes or months/],
  ] as const)
    t.throws(() => labels(text), { message })
  for (const value of ['1m', '1MIN', '1D', '60000MS'])
    t.notThrows(() => labels(`shoal.size: 500M, shoal.restore-points: ${value}`))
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
