import { spawnSync } from 'node:child_process'
import test from 'ava'
import { compareShoalVersions, skipsRelease, toDebianVersion } from '../../src/common/shoal-version.js'
import { ROLLBACK_MIN } from '../../src/daemon/data-root-format.js'
import { requireProgram } from '../support/skip.js'

const ASCENDING = [ROLLBACK_MIN, '0.9.0', '0.9.1', '0.10.0-dev.3773.gabcdef0', '0.10.0', '0.11.0']

test('a minor version with two digits is later than one with one digit', (t) => {
  t.deepEqual(ASCENDING.toReversed().sort(compareShoalVersions), ASCENDING)
})

test('dpkg orders the packages of these versions as managers do', (t) => {
  requireProgram('dpkg')
  const versions = ASCENDING.map(toDebianVersion)
  for (const [i, later] of versions.slice(1).entries())
    t.is(spawnSync('dpkg', ['--compare-versions', later, 'gt', versions[i]!]).status, 0, later)
})

test('an upgrade to 0.10.0 skips a release from 0.8.0, and none from 0.9.0', (t) => {
  t.true(skipsRelease('0.8.0', '0.10.0'))
  t.false(skipsRelease('0.9.0', '0.10.0'))
  t.false(skipsRelease(ROLLBACK_MIN, '0.10.0-dev.3773.gabcdef0'))
})
