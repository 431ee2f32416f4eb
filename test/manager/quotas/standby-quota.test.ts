import { CopyState, QuotaLimits, StackQuota, VolumeStandby } from '#proto'
import { quotas } from '../../../src/manager/quotas/index.js'
import { deployerOf } from '../stack-policy/teams.js'
import {
  type Change,
  copy,
  currentCopy,
  GIB,
  home,
  labelled,
  mount,
  NOW,
  put,
  service,
  sized,
  volume,
} from '../support/state.js'
import { testTable } from '../support/table.js'

const SIZE = { 'shoal.size': '1G' }
const STANDBY = { ...SIZE, 'shoal.standby': '1m' }
const shop = (labels: Record<string, string>): Change => service('shop_db', [mount('shop_data', labels)])
const quota = (volumeBytes: number): Change =>
  put('stackQuota', StackQuota.create({ id: 'shop' }), () => ({ limits: QuotaLimits.create({ volumeBytes }) }))
const RETIRED = copy('w3', 'shop_data', { id: 'old', stack: 'shop', state: CopyState.COPY_RETIRED, labels: SIZE })

const GIVEN = [
  quota(GIB),
  home('shop_data', 'w1'),
  currentCopy('w1', 'shop_data', { ...sized(), stack: 'shop' }),
  labelled('shop_data', STANDBY),
  volume('shop_data', { standby: VolumeStandby.create({ nodeId: 'w2', copyId: 'standby' }) }),
  shop(STANDBY),
]

const update =
  (fields: object = {}): Change =>
  (tx) => {
    const next = tx.get('service', 'shop_db')!
    const old = { ...next, spec: next.previousSpec }
    const change = { old, next, isRollback: false, caller: deployerOf('shop'), nowMs: NOW, otherServices: () => [] }
    quotas.admission!.validateService!(tx, { ...change, ...fields })
    return 'accepted'
  }

testTable("a deployer's change that retires a standby", GIVEN, update(), {
  'within the quota': ['accepted', shop(SIZE), RETIRED, quota(2 * GIB)],
  'above it': [/^refused: .*2GiB of 1GiB.*removal of the standby.*prune --retired/, shop(SIZE), RETIRED],
  'above it, if the standby stays': ['accepted', shop(STANDBY), RETIRED],
})
for (const [title, fields] of Object.entries({
  "an admin's change": { caller: null },
  'a rollback': { isRollback: true },
}))
  testTable(`${title} that retires a standby`, GIVEN, update(fields), {
    'above the quota': ['accepted', shop(SIZE), RETIRED],
  })
