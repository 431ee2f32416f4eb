// Which removals a deploy or rollback without a terminal refuses.
import test from 'ava'
import { checkUnattendedRemovals } from '../../src/cli/stack/confirm.js'
import type { Removal } from '../../src/common/api/project-plan.js'

const check =
  (Kind: Removal['Kind'], IsRequested = false) =>
  () =>
    checkUnattendedRemovals([{ ID: 'id', Kind, Message: 'something', IsRequested }], 'deploy')

test('a script needs --yes to remove protection, an access rule or a mount of data', (t) => {
  for (const kind of ['backup', 'dump', 'restore_points', 'standby', 'failover', 'access_rule', 'data'] as const)
    t.throws(check(kind), { message: /^the deploy would remove .* or add --yes$/ }, kind)
})

test('it needs none for a domain, or for data that a flag or a setting names', (t) => {
  t.notThrows(check('domain'))
  t.notThrows(check('data', true))
})
