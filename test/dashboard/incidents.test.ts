import test from 'ava'
import { groupEntries } from '../../src/dashboard/page/state/incidents.js'
import { timelineEntry } from './fixtures.js'

test('the entries of an incident are below its summary, and deploys and later ones are not', (t) => {
  const at = (minute: number): string => `2026-03-01T03:0${minute}:00Z`
  const Incident = { Key: 'node_down/node/w1', Resolved: true, Services: ['shop_mailer'] }
  const groups = groupEntries([
    timelineEntry({ ID: 'summary', Kind: 'incident', Time: at(0), LastTime: at(5), Incident }),
    timelineEntry({ ID: 'task', Time: at(1) }),
    timelineEntry({ ID: 'deploy', Kind: 'deploy', Time: at(2) }),
    timelineEntry({ ID: 'later', Time: at(6) }),
  ])
  t.deepEqual(
    groups.map(({ entry, details }) => [entry, ...details].map(({ ID }) => ID)),
    [['summary', 'task'], ['deploy'], ['later']],
  )
})
