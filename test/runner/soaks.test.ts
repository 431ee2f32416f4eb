import { globSync } from 'node:fs'
import { basename } from 'node:path'
import test from 'ava'
import { listSoaks, SOAKS } from './soaks.js'

test('each soak has an entry in test/runner/soaks.ts, and each entry has one file', (t) => {
  const names = globSync('test/**/*.soak.ts').map((file) => basename(file, '.soak.ts'))
  t.deepEqual(Object.keys(SOAKS).sort(), names.sort())
})

test('the list has the size, the needs and the quick arguments', (t) => {
  const text = listSoaks({
    a: { checks: 'one', size: 'short', programs: ['jq'] },
    b: { checks: 'two', size: 'long', quick: '3 --all', needs: ['reference data'] },
    c: { checks: 'three', size: 'vm' },
  })
  t.deepEqual(text.split('\n'), [
    'NAME  SIZE   CHECKS  NEEDS           ARGUMENTS WITH --quick',
    'a     short  one     jq              (default)',
    'b     long   two     reference data  3 --all',
    'c     vm     three',
  ])
})
