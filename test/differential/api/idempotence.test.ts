// Sending the same wanted state again succeeds, replaces no task and changes nothing. This needs no dockerd.
import test from 'ava'
import { SHOAL } from '../../../src/lab/index.js'
import { SHOALD } from '../../support/programs.js'
import { requireRoot } from '../../support/root.js'
import { Engine, type RunSequence } from '../engine.js'
import { lineOf, type Step, step } from '../sequence.js'
import * as F from './fields.js'
import { set } from './fields.js'
import { prepareForRequests } from './prepare.js'

let engine: Engine | undefined
let run: RunSequence
test.before(async () => {
  requireRoot()
  const name = `id${process.pid.toString(36)}`
  engine = await Engine.up({ name, subnet: '10.105.0', daemon: SHOALD, flags: [], client: SHOAL })
  run = await prepareForRequests(engine)
})
test.after.always(() => engine?.down())

const LABELS = set('Labels', { a: '1' })
const first = (fields: readonly F.Field[]): string[] => fields.map((field) => field[0]!)
const last = (fields: readonly F.Field[]): string[] => fields.map((field) => field.at(-1)!)
const again = (kind: string, name = ''): Step[] => [step(`repeat ${kind}`, name), step(`write-back ${kind}`, name)]
const payload = (kind: string): Step => step(`create ${kind}`, 'used', [set('Data', 'YQ=='), ...last(F.PAYLOAD)])
const network = (driver: string): Step => step('create network', 'used', [set('Driver', driver), LABELS])

const service = (values: typeof first): Step[] => [
  payload('secret'),
  payload('config'),
  network('overlay'),
  step('create service', 'one', [
    set(`${F.CONTAINER}Image`, F.IMAGE),
    set('EndpointSpec.Ports', [{ TargetPort: 80 }]),
    ...values([...F.RUNNING_SERVICE, ...F.UPDATE_CONFIG, ...F.REFERENCES]),
  ]),
  step('wait service', 'one'),
  ...again('service', 'one'),
  step('write-back service', 'one?insertDefaults=true'),
]

const SEQUENCES: Readonly<Record<string, readonly Step[]>> = {
  'a running service with empty fields': service(first),
  'a running service with many options': service(last),
  'a secret': [payload('secret'), ...again('secret', 'used')],
  'a config': [payload('config'), ...again('config', 'used')],
  'the swarm': [step('update swarm', '', first(F.SWARM)), ...again('swarm')],
  'a node': [step('update node', '', first(F.NODE)), ...again('node')],
  'an overlay network': [network('overlay'), step('repeat network', 'used')],
  'a bridge network': [network('bridge'), step('repeat network', 'used')],
  'a volume': [step('create volume', 'one', [LABELS]), step('repeat volume', 'one')],
  'a tag': [
    step('import image', 'one'),
    step('tag image', '$image:one', [set('repo', 'app:1')]),
    step('repeat image', '$image:one'),
  ],
}

for (const [object, steps] of Object.entries(SEQUENCES))
  test.serial(`sending ${object} again changes nothing`, async (t) => {
    for (const [i, { status, lines, message, violations = [] }] of (await run(steps)).entries()) {
      t.deepEqual({ status, violations }, { status: 0, violations: [] }, `${lineOf(steps[i]!)}: ${message}`)
      if (steps[i]!.command === 'wait service') t.true(lines.includes('Status.State="running"'), lines.join('\n'))
    }
  })

test.serial("a bind mount's source is shown without a final slash", async (t) => {
  const body = [set('Image', 'base'), set('HostConfig.Binds', ['$DIR/dir/:/site'])]
  const [, shown] = await run([step('create container', 'one', body), step('inspect container', 'one')])
  t.true(shown!.lines.includes('Mounts./site.Source="$DIR/dir"'))
})
