// The advice for data without an automatic failover, which the forecast and `shoal check` print.
import { failoverRemedy } from '../../../src/manager/failover/remedy.js'
import { DATA, data, dataMount, GROUP, member, SHOP, settings } from '../support/project.js'
import * as s from '../support/state.js'
import { testTable } from '../support/table.js'

const STANDBY = { ...DATA, 'shoal.standby': '10s' }
const NET_ADMIN = { container: { capabilityAdd: ['CAP_NET_ADMIN'] } }

testTable(
  'the advice is a change that has an effect, and that a deploy accepts',
  SHOP,
  (tx) => failoverRemedy(tx, GROUP, tx.get('volume', GROUP)).remedy,
  {
    'no standby': [/^in the project's directory, run `shoal protect --standby`/],
    'a standby without the label': [/^in the project's directory, add `shoal.failover.max-loss: 2m`/, data(STANDBY)],
    'the label waits for managers': [
      /^once the swarm has three managers/,
      data(STANDBY),
      settings({}, { pendingLabels: ['shoal.failover.max-loss'] }),
    ],
    'the second service cannot be fenced': [
      /^service shop_vpn has the capability NET_ADMIN, .*first remove .*, then .*max-loss/,
      data(STANDBY),
      member('shop_vpn', [dataMount(STANDBY)], NET_ADMIN),
    ],
    'that service has no data': [/^in the project's directory/, member('shop_vpn', [], NET_ADMIN)],
    'that service is of another stack': [
      /^a service that mounts it cannot be fenced/,
      s.service('blog_vpn', [s.mount('shop_db')], NET_ADMIN),
    ],
  },
)
