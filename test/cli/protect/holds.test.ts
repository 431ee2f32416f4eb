// `shoal protect --hold`.
import test from 'ava'
import { changedRoutes } from '../../../src/cli/deploy/domain-flags.js'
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
