import { spawnSync } from 'node:child_process'
import { readFileSync } from 'node:fs'
import test from 'ava'
import { DELIBERATE_ANSWERS } from './api/deliberate.js'
import { compare, type DeliberateDifference, type Outcome } from './compare.js'
import { DELIBERATE } from './deliberate.js'
import { generate, lineOf, type Step, step } from './sequence.js'
import { shrink } from './shrink.js'

const scriptOf = (steps: readonly Step[]): string => steps.map(lineOf).join('\n')
const scripts = Array.from({ length: 300 }, (_, seed) => scriptOf(generate(seed)))

test('a seed always gives the same sequence, and no other seed gives it', (t) => {
  t.is(scriptOf(generate(7)), scripts[7]!)
  t.is(new Set(scripts).size, scripts.length)
})

test('sequences are shell scripts that call docker and the functions, and never pull', (t) => {
  const input = scripts.join('\n')
  t.is(spawnSync('sh', ['-n'], { input }).status, 0)
  const functions = readFileSync('test/differential/functions.sh', 'utf8')
  for (const name of new Set(input.match(/^(?!docker )\w+/gm))) t.true(functions.includes(`\n${name}() `), name)
  for (const word of 'cp commit exec update rename connect prune pause --sysctl --link --tmpfs'.split(' '))
    t.true(input.includes(` ${word} `), word)
  t.notRegex(input, /^docker (run|create) (?!.*--pull never)/m)
})

test('shrinking keeps only the steps and options that the difference needs', async (t) => {
  const steps = [
    step('network'),
    step('run', 'a', ['-u', '-v', '--net']),
    step('exec'),
    step('stop'),
    step('cp', '', ['-a']),
  ]
  const small = await shrink(steps, async (tried) => {
    const script = scriptOf(tried)
    // The network can only go after the option that uses it.
    return /-v.*stop/s.test(script) && (!script.includes('--net') || script.includes('network'))
  })
  t.is(scriptOf(small), 'run -v a\nstop\ncp')
})

const outcome = (status: number, ...lines: string[]): Outcome => ({ status, lines, message: '' })
const row = { docker: '', shoal: '' }
const compareOne = (docker: Outcome, shoal: Outcome, ...list: DeliberateDifference[]) =>
  compare([step('inside')], { docker: [docker], shoal: [shoal] }, list).difference

test('statuses and lines are compared, messages and order are not', (t) => {
  t.is(compareOne(outcome(1, 'a', 'b'), { ...outcome(1, 'b', 'a'), message: 'other words' }), null)
  t.truthy(compareOne(outcome(0), outcome(1)))
  t.deepEqual(compareOne(outcome(0, 'a', 'a'), outcome(0, 'a'))?.docker.lines, ['a'])
})

test('a deliberate line hides no other line', (t) => {
  const found = compareOne(outcome(0), outcome(0, 'a', 'b'), { ...row, explainsLine: (line) => line === 'a' })
  t.deepEqual(found?.shoal.lines, ['b'])
})

test('a deliberate difference ends the comparison only if its step changes something', (t) => {
  const outcomes = { docker: [outcome(1), outcome(1)], shoal: [outcome(0), outcome(0)] }
  const after = (first: string) =>
    compare([step(first), step('inside')], outcomes, [{ ...row, explains: (d) => d.index === 0 }])
  t.like(after('docker cp'), { difference: null, comparedSteps: 1 })
  t.is(after('copy_out').difference?.index, 1)
})

test('the manual lists exactly the deliberate differences', (t) => {
  const page = readFileSync('docs/reference/docker-differences.md', 'utf8')
  const lists = { 'Containers and their files': DELIBERATE, 'Answers of the API': DELIBERATE_ANSWERS }
  for (const [heading, list] of Object.entries(lists)) {
    const section = page.split(`## ${heading}`)[1]!.split('\n#')[0]!
    t.deepEqual(
      section.match(/^\| .*/gm)!.slice(1),
      list.map((d) => `| ${d.docker} | ${d.shoal} |`),
    )
  }
})
