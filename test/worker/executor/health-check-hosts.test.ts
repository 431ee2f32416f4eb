import test from 'ava'
import { healthCheckHosts } from '../../../src/worker/executor/health-check-hosts.js'

const callsDb = (command: string): boolean => healthCheckHosts(['CMD-SHELL', command], ['URL=http://db/']).has('db')

test('a name counts where a command connects to it', (t) => {
  const commands = [
    'curl -f http://user:pw@DB:80/health',
    'wget -q -O /dev/null db/health',
    'curl "$URL"',
    'pg_isready -h db',
    'mysqladmin ping --host=db',
    'nc -z -w 1 db 5432',
    'probe -addr=db:50051',
    'echo >/dev/tcp/db/80',
  ]
  for (const command of commands) t.true(callsDb(command), command)
})

test('a user, program or path with the same name does not count', (t) => {
  for (const command of ['pg_isready -U db -d db', 'db ping', 'curl http://db:pw@localhost/db', 'curl db.example.com'])
    t.false(callsDb(command), command)
})
