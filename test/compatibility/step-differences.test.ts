import test from 'ava'
import { applyAccepted, parseAccepted, stepDifferences, unrecordedSteps } from './step-differences.js'
import { type Kind, normalize, parseOutput, type Step } from './step-results.js'

const step = (kind: Kind, text: string, fields: Partial<Step> = {}): Step => ({
  name: 'a',
  kind,
  command: 'shoal ls',
  status: 0,
  output: parseOutput(kind, text),
  ...fields,
})
const compare = (kind: Kind, before: string, after: string): string[] =>
  stepDifferences('s', [step(kind, before)], [step(kind, after)]).map((line) => line.replace('s/a: ', ''))

test('another exit status is one difference, whatever the output', (t) => {
  t.deepEqual(stepDifferences('s', [step('text', 'x')], [step('text', '', { status: 1 })]), [
    's/a: exit status was 0, is 1',
  ])
  t.deepEqual(compare('status', 'x', 'y'), [])
})

test('a step that no longer runs is a difference, and one that the old release skipped is not', (t) => {
  t.deepEqual(stepDifferences('s', [step('status', '')], []), ['s/a: did not run'])
  t.deepEqual(stepDifferences('s', [], [step('status', '')]), [])
})

test('text may neither lose, gain nor change a line', (t) => {
  t.deepEqual(compare('text', 'a\nb', 'a  \nb'), [])
  t.deepEqual(compare('text', 'a\nb\nc', 'a\nx\nc'), ['output from line 2 was ["b"], is ["x"]'])
  t.deepEqual(compare('text', 'a', 'a\na'), ['output from line 2 was [], is ["a"]'])
  t.deepEqual(compare('error', 'a', ''), ['output from line 1 was ["a"], is []'])
})

test('JSON may gain fields at any depth, and nothing else', (t) => {
  t.deepEqual(compare('json', '{"A": [{"B": 1}], "N": null}', '{"C": 2, "N": null, "A": [{"B": 1, "D": 3}]}'), [])
  t.deepEqual(compare('json', '{"A": [{"B": 1}], "C": false}', '{"A": [{"B": "1"}]}'), [
    'output.A[0].B was 1, is "1"',
    'output.C was false, is missing',
  ])
  t.deepEqual(compare('json', '[1]', '[1, 2]'), ['output was [1], is [1,2]'])
  t.deepEqual(compare('json', '{"A": [], "B": {}, "C": null}', '{"A": null, "B": [], "C": {}}'), [
    'output.A was [], is null',
    'output.B was {}, is []',
    'output.C was null, is {}',
  ])
})

test('JSON lines are parsed, and output that is no longer JSON is a difference', (t) => {
  t.deepEqual(compare('json', '{"A": 1}\n{"A": 2}', '{"A": 1, "B": 1}\n{"A": 3}'), ['output[1].A was 2, is 3'])
  t.deepEqual(compare('json', '{}', 'warning\n{}'), ['output was {}, is ["warning","{}"]'])
})

test('fields keep their names and types, with any values', (t) => {
  t.deepEqual(compare('fields', '[{"Pid": 1}]', '[{"Pid": 2, "New": true}, {"Pid": 3}]'), [])
  t.deepEqual(compare('fields', '{"A": {"B": 1, "C": 1}}', '{"A": {"B": "1"}}'), [
    'type of .A.B was "number", is "string"',
    'type of .A.C was "number", is missing',
  ])
})

test('a table may gain columns and change its widths', (t) => {
  const before = 'VOLUME NAME   HOME   STATUS\ndb                   ready; on m1'
  t.deepEqual(compare('table', before, 'VOLUME NAME  GROUP  HOME  STATUS\ndb           shop         ready; on m1'), [])
  t.deepEqual(compare('table', before, 'VOLUME NAME   HOME   STATUS\ndb            m1     ready; on m1'), [
    'column HOME was [""], is ["m1"]',
  ])
})

test('a table may not lose or reorder columns, or change its number of rows', (t) => {
  t.deepEqual(compare('table', 'A  B', 'A'), ['header was ["A","B"], is ["A"]'])
  t.deepEqual(compare('table', 'A  B', 'B  A'), ['header was ["A","B"], is ["B","A"]'])
  t.deepEqual(compare('table', 'A  B', ''), ['header was ["A","B"], is []'])
  t.deepEqual(compare('table', 'A\n1', 'A\n1\n2'), ['number of rows was 1, is 2'])
})

test('IDs, times and measured sizes are no difference, and names and counts are', (t) => {
  t.is(
    normalize(`/tmp/x/web.1.${'k3'.repeat(12)}z 2026-03-02T09:14:07.5Z About a minute ago 4.1kB 2/3 NAME.v3`, {
      '/tmp/x': '<dir>',
    }),
    '<dir>/web.1.<id> <time> <duration> ago <size> 2/3 NAME.v3',
  )
  t.deepEqual(
    compare(
      'table',
      'ID            NAME\nabcdefghijkl  applications',
      'ID            NAME\n0123456789ab  certificates',
    ),
    ['column NAME was ["applications"], is ["certificates"]'],
  )
})

test('a step that is new, or has another command or kind, is not recorded', (t) => {
  const recorded = ['a', 'b', 'c'].map((name) => step('text', 'x', { name }))
  const steps = [
    step('text', 'y'),
    step('text', 'x', { name: 'b', command: 'shoal ps' }),
    step('error', 'x', { name: 'c' }),
    step('text', 'x', { name: 'd' }),
  ]
  t.deepEqual(unrecordedSteps(recorded, steps), ['b', 'c', 'd'])
})

test('an accepted difference needs a reason', (t) => {
  t.deepEqual(parseAccepted('# comment\r\n\r\ns/a: exit status was 0, is 1 # it lost data\r\n'), [
    's/a: exit status was 0, is 1',
  ])
  for (const line of ['s/a: exit status was 0, is 1', 's/a: exit status was 0, is 1 # ', 'all # why'])
    t.throws(() => parseAccepted(line), { message: /why the old result was wrong/ })
})

test('a line accepts exactly its difference, and is obsolete once its script runs without that', (t) => {
  const accepted = ['s/a: was 0, is 1', 's/b: was 0, is 1', 'other/a: was 0, is 1', 'deleted/a: was 0, is 1']
  t.deepEqual(applyAccepted(['s/a: was 0, is 1', 's/b: was 0, is 2'], accepted, ['other']), {
    unaccepted: ['s/b: was 0, is 2'],
    obsolete: ['s/b: was 0, is 1', 'deleted/a: was 0, is 1'],
  })
})
