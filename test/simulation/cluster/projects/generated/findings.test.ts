import test from 'ava'
import { fixedFaults, knownFaultOf, parseKnownFaults } from './findings.js'

const faults = parseKnownFaults('# comment\n\nlate-undo | 7 | schema | rollback, newer schema | it should refuse\n')

test('a finding is a known fault only with its check and all of its tags', (t) => {
  const match = (check: 'schema' | 'rows', ...tags: string[]) =>
    knownFaultOf(faults, { check, tags, message: '' })?.name
  t.is(match('schema', 'newer schema', 'rollback', 'other'), 'late-undo')
  t.is(match('schema', 'data rollback', 'newer schema'), undefined)
  t.is(match('rows', 'rollback', 'newer schema'), undefined)
})

test('a known fault that its seed does not meet is reported as no longer occurring', (t) => {
  t.regex(
    fixedFaults(faults, 7, new Set()).join(),
    /^known fault late-undo no longer occurs in seed 7: delete its line/,
  )
  t.deepEqual(fixedFaults(faults, 7, new Set(['late-undo'])), [])
  t.deepEqual(fixedFaults(faults, 8, new Set()), [])
})

test('a known fault without tags is refused, since it would hide its whole check', (t) => {
  t.throws(() => parseKnownFaults('all | 7 | schema | | it should refuse'), { message: /invalid known fault "all \|/ })
})
