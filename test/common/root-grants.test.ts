import test from 'ava'
import { rootGrantWarning } from '../../src/common/rules/root-grants.js'

test('sockets, keys, system files and some capabilities and drivers amount to root', (t) => {
  for (const path of [
    '/var/run/docker.sock:ro',
    '/run/shoal/',
    '/var/run:ro',
    '/:ro',
    '/',
    '/var:ro',
    '/etc:ro',
    '/etc/cron.d:rw',
  ])
    t.regex(rootGrantWarning('bind', path), /amounts to root/, path)
  t.not(rootGrantWarning('cap-add', 'cap_sys_admin'), '')
  t.not(rootGrantWarning('volume-driver', 'local'), '')
})

test('ordinary grants have no warning', (t) => {
  for (const path of ['/etc/localtime:ro', '/var/run/shoal/discovery:ro', '/srv/etc', '/etcetera', '/home/ann/site'])
    t.is(rootGrantWarning('bind', path), '', path)
  t.is(rootGrantWarning('cap-add', 'IPC_LOCK'), '')
  t.is(rootGrantWarning('volume-driver', 'local:nfs'), '')
})
