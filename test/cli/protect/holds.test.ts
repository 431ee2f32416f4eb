// `shoal protect --hold`, and the update order that a deploy derives from its label.
import test from 'ava'
import { changedRoutes } from '../../../src/cli/deploy/domain-flags.js'
import { withStartFirst } from '../../../src/cli/deploy/start-first.js'
import { changedHolds, holdEdits } from '../../../src/cli/protect/holds.js'
import { projectOf } from '../../compose/support.js'

const HELD = 'labels: { shoal.domain: a.test, shoal.domain.hold: 30s }'

function edits(web: string, hold?: string, ...domains: string[]): string[] {
  const project = projectOf(`services:
  web: { image: a, deploy: { ${web} } }
  worker: { image: a, deploy: { labels: { shoal.domain.hold: none } } }`)
  const holds = changedHolds(project, changedRoutes(project, domains), hold)
  return holdEdits(project, holds).map(({ path, value }) => `${path[1]} ${value}`)
}

test('the flag sets the label on the services with a domain, and a service loses it with its domain', (t) => {
  t.deepEqual(edits('', ' 30s', 'web=a.test'), ['web 30s'])
  t.deepEqual(edits(HELD, '30s'), [])
  t.deepEqual(edits(HELD), [])
  t.deepEqual(edits(HELD, '1m'), ['web 1m'])
  t.deepEqual(edits(HELD, 'None'), ['web none'])
  t.deepEqual(edits(HELD, 'auto'), ['web null'])
  t.deepEqual(edits(HELD, undefined, 'web=none'), ['web null'])
})

test('a bad flag is refused with its remedy', (t) => {
  t.throws(() => edits('', '30s'), { message: /--hold needs a domain.*--domain SERVICE=NAME/ })
  for (const value of ['30', '', '-5s', '500ms', '6m'])
    t.throws(() => edits(HELD, value), { message: /^invalid --hold ".*": .* from 1s to 5m: give one such as 30s/ })
})

test('a held service starts first, unless it has data, a port of its host, or an order of its own', (t) => {
  const orders = (settings: string, deploy = HELD): string => {
    const project = projectOf(
      `services: { web: { image: a, deploy: { ${deploy} }, ${settings} } }\nvolumes: { data: {} }`,
    )
    const { update_config, rollback_config } = withStartFirst(project).services.web!.deploy!
    return `${update_config?.order} ${rollback_config?.order}`
  }
  for (const settings of ['', "ports: ['8080:80']", "volumes: ['data:/v:ro']", 'tmpfs: [/tmp]'])
    t.is(orders(settings), 'start-first start-first', settings)
  for (const settings of [
    "volumes: ['data:/v']",
    "volumes: ['/srv:/v']",
    "ports: ['127.0.0.1:8080:80']",
    "ports: [{ target: 80, published: '8080', mode: host }]",
  ])
    t.is(orders(settings), 'undefined undefined', settings)
  t.is(orders('', 'labels: { shoal.domain: a.test }'), 'undefined undefined')
  t.is(orders('', `${HELD}, placement: { max_replicas_per_node: 1 }`), 'undefined undefined')
  t.is(orders('', `${HELD}, update_config: { order: stop-first }`), 'stop-first undefined')
})
