// Tests how the flags and answers of `shoal protect` become the text of compose.shoal.yaml.

import { Readable } from 'node:stream'
import test from 'ava'
import type { Cli } from '../../../src/cli/command.js'
import { changedRoutes } from '../../../src/cli/deploy/domain-flags.js'
import { changedVolumeLabels } from '../../../src/cli/protect/changes.js'
import { healthChanges } from '../../../src/cli/protect/health.js'
import { askForFlags, Prompt } from '../../../src/cli/protect/questions.js'
import { editLabels, type LabelEdit } from '../../../src/cli/protect/shoal-file.js'
import { projectOf } from '../../compose/support.js'

const project = projectOf(`
services:
  db: { image: a, ports: ['127.0.0.1:5432:5432'], volumes: ['db:/db'] }
  web: { image: a, ports: ['8080:3000'] }
  git: { image: a, expose: [22, 3000, 9000] }
volumes: { db: { labels: { shoal.group: data } } }`)

test("a domain gets its service's only port", (t) => {
  t.deepEqual(
    [...changedRoutes(project, ['web=Shop.Example.com', 'web=example.com/api:81', 'db=none'])],
    [
      ['web', ['shop.example.com:3000', 'example.com/api:81']],
      ['db', []],
    ],
  )
})

test('a bad flag is refused with its remedy', (t) => {
  for (const [flags, message] of [
    [['a.test'], /give SERVICE=NAME/],
    [['www=a.test'], /no such service: the project has db, git, web/],
    [['web=https://a.test'], /leave out the scheme/],
    [['git=a.test'], /has the ports 3000, 9000/],
    [['web=a.test', 'db=a.test'], /both web and db/],
  ] as const)
    t.throws(() => changedRoutes(project, flags), { message })
  for (const [flags, message] of [
    [{ backup: 'nightly' }, /"nightly": use hourly, daily/],
    [{ backup: '0 25 * * *' }, /hour/],
    [{ backup: '0 0 31 2 *' }, /no such day/],
    [{ size: '5' }, /--size "5": give a size such as/],
    [{ size: 'none', standby: true }, /a standby needs a size/],
  ] as const)
    t.throws(() => changedVolumeLabels({}, flags), { message })
})

test("repeated flags keep the user's own interval and retention, and removing a standby keeps the size", (t) => {
  const own = { 'shoal.backup': '0 3 * * *', 'shoal.standby': '5s', 'shoal.size': '9G' }
  t.deepEqual(changedVolumeLabels(own, { backup: 'Daily', standby: true }), own)
  t.deepEqual(changedVolumeLabels({ ...own, 'shoal.failover.max-loss': '1m' }, { backup: 'none', standby: false }), {
    'shoal.standby': 'none',
    'shoal.size': '9G',
  })
})

test('a maximum interval needs a standby, and ends with it', (t) => {
  const label = 'shoal.standby.max-interval'
  t.false(label in changedVolumeLabels({}, { standby: true }))
  const labels = changedVolumeLabels({}, { standby: true, standbyMaxInterval: '1m' })
  t.is(labels[label], '1m')
  for (const flags of [{ standby: false }, { standbyMaxInterval: 'None' }])
    t.false(label in changedVolumeLabels(labels, flags))
  t.throws(() => changedVolumeLabels({}, { standbyMaxInterval: '1m' }), { message: /use it with --standby/ })
  t.throws(() => changedVolumeLabels(labels, { standbyMaxInterval: '5m' }), {
    message: 'invalid --standby-max-interval "5m": give at most 1m30s, or raise shoal.failover.max-loss to 5m30s',
  })
})

test('the wait before a failover needs a standby, has limits, and ends with it', (t) => {
  const label = 'shoal.failover.after'
  const labels = changedVolumeLabels({}, { standby: true, failoverAfter: '30s' })
  t.is(labels[label], '30s')
  for (const flags of [{ standby: false }, { failoverAfter: 'none' }])
    t.false(label in changedVolumeLabels(labels, flags))
  t.throws(() => changedVolumeLabels({}, { failoverAfter: '30s' }), { message: /use it with --standby/ })
  t.throws(() => changedVolumeLabels(labels, { failoverAfter: '5s' }), {
    message: /^invalid --failover-after "5s": .*from 20s to 1m/,
  })
})

test('a bad answer is asked for again, and the end of the input changes nothing', async (t) => {
  let shown = ''
  const cli = {
    err: (text: string) => {
      shown += text
    },
  } as Cli
  const answer = (text: string) => askForFlags(new Prompt(cli, Readable.from([text])), project, {})
  t.deepEqual(await answer('\na_b\na.test\n\ny\n'), { domain: ['web=a.test'], backup: 'daily', standby: true })
  t.regex(shown, /not a domain name.*It costs/s)
  await t.throwsAsync(answer('\n'), { message: /nothing was changed/ })
})

const domain = (value: string | null): LabelEdit[] => [
  { path: ['services', 'web', 'deploy', 'labels'], label: 'shoal.domain', value },
]

test('an edit keeps comments, tags, the forms of values and line ends', (t) => {
  for (const label of ['shoal.domain: old.test', '- shoal.domain=old.test'])
    for (const lineEnd of ['\n', '\r\n', '\r']) {
      const text = `# ours
services:
  web:
    ports: !reset []
    environment:
      MODE: 0440
      BARE:
      QUOTED: "1.10"

    deploy:
      labels:
        ${label} # public
`.replaceAll('\n', lineEnd)
      t.is(editLabels(text, domain('new.test')), text.replace('old.test', 'new.test'))
    }
})

test('removing the last label of a service removes its entry', (t) => {
  const added = editLabels('', domain('a.test'))
  const removed = editLabels(added, domain(null))
  t.regex(removed, /\nservices: \{\}\n$/)
  t.is(editLabels(removed, domain('a.test')), added)
})

test('an edit that would reach another service or hide merged keys is refused', (t) => {
  for (const text of [
    'services: { web: { deploy: &d { replicas: 2 } }, db: { deploy: *d } }',
    'services: { db: { deploy: &d { replicas: 2 } }, web: { deploy: *d } }',
    'services: { db: &s { deploy: { replicas: 2 } }, web: { <<: *s } }',
  ])
    t.throws(() => editLabels(text, domain('a.test')), { message: /YAML anchor: set shoal.domain to "a.test"/ })
})

test('data gets restore points with its size, unless they are turned off', (t) => {
  const sized = changedVolumeLabels({}, { size: '2G' })
  t.deepEqual(sized, { 'shoal.size': '2G', 'shoal.restore-points': '1d' })
  t.deepEqual(changedVolumeLabels(sized, { size: 'none' }), { 'shoal.size': 'none' })
  t.like(changedVolumeLabels({}, { size: '2G', restorePoints: 'none' }), { 'shoal.restore-points': 'none' })
  t.throws(() => changedVolumeLabels({}, { restorePoints: 'yes' }), {
    message: /--restore-points "yes": give a duration/,
  })
})

test('unhealthy tasks are replaced for the services that are named, until that is undone', (t) => {
  const p = projectOf(`
services:
  web: { image: a, healthcheck: { test: 'true' }, depends_on: { job: { condition: service_completed_successfully } } }
  db: { image: a, deploy: { labels: { shoal.health: liveness } } }
  off: { image: a, healthcheck: { disable: true } }
  job: { image: a }`)
  const { edits, lines, warnings } = healthChanges(p, { replaceUnhealthy: ['web'], keepUnhealthy: ['db', 'off'] })
  t.like(projectOf(editLabels('services: { web: { image: a }, db: { image: a } }', edits)).services, {
    web: { deploy: { labels: { 'shoal.health': 'liveness' } } },
    db: { deploy: { labels: { 'shoal.health': 'readiness' } } },
  })
  t.regex(lines.join(), /unhealthy tasks of web are replaced/)
  t.deepEqual(warnings, [])
  t.regex(healthChanges(p, { replaceUnhealthy: ['db'] }).warnings.join(), /db has no `healthcheck`/)
  for (const [name, message] of Object.entries({ www: /no such service/, job: /it is a job/, off: /disabled/ }))
    t.throws(() => healthChanges(p, { replaceUnhealthy: [name] }), { message })
  t.throws(() => healthChanges(p, { replaceUnhealthy: ['web'], keepUnhealthy: ['web'] }), { message: /choose one/ })
})

test("a new backup schedule comes with a weekly verification, and the user's own choice stays", (t) => {
  const verify = (current: Record<string, string>, backup: string): string | undefined =>
    changedVolumeLabels(current, { backup })['shoal.backup.verify']
  t.is(verify({}, 'daily'), '0 5 * * 0')
  t.is(verify(changedVolumeLabels({}, { backup: 'daily' }), 'none'), undefined)
  t.is(verify({ 'shoal.backup': '@daily' }, 'hourly'), undefined)
  t.is(verify({ 'shoal.backup.verify': '@monthly' }, 'daily'), '@monthly')
})
