import test from 'ava'
import { compare, type Outcome } from '../compare.js'
import { step } from '../sequence.js'
import { answerLines, changesBetween } from './answers.js'
import { DELIBERATE_ANSWERS } from './deliberate.js'
import { generateRequests } from './sequence.js'

const outcome = (body: object): Outcome => ({ status: 0, lines: answerLines(body, new Map()), message: '' })
const differs = (command: string, docker: Outcome, shoal: Outcome): boolean =>
  compare([step(command)], { docker: [docker], shoal: [shoal] }, DELIBERATE_ANSWERS).difference !== null

test('a field that only Shoal has is a difference, even an empty one', (t) => {
  const ipam = (Options: object | null): Outcome => outcome({ IPAM: { Options } })
  t.true(differs('inspect network', ipam(null), ipam({ 'com.docker.network.ipam.serial': 'true' })))
  t.true(differs('inspect service', outcome({ Name: 'a' }), outcome({ Name: 'a', Other: null })))
  t.false(differs('inspect service', outcome({ Version: { Index: 1 } }), outcome({ Version: { Index: 2 } })))
})

test('a repeated request that replaces a task fails, even if it does so on dockerd', (t) => {
  const state = (Index: number, task: string): object => ({ object: { Version: { Index } }, tasks: [task] })
  t.deepEqual(changesBetween(state(1, 'a'), state(2, 'a')), [])
  const replaced = { ...outcome({}), violations: changesBetween(state(1, 'a'), state(2, 'b')) }
  t.true(differs('repeat service', replaced, replaced))
})

test('a seed always gives the same requests, and sequences repeat those for every kind of object', (t) => {
  t.deepEqual(generateRequests(7), generateRequests(7))
  const commands = Array.from({ length: 100 }, (_, seed) => generateRequests(seed).map((s) => s.command)).flat()
  for (const kind of 'service secret config swarm node network volume image'.split(' '))
    t.true(commands.includes(`repeat ${kind}`), kind)
})
