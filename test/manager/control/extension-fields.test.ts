// What Shoal's services have beyond Swarm's, which stock clients do not know.
import test from 'ava'
import {
  DeviceMapping,
  HostOptions,
  ObjectKind,
  ReplicatedJobMode,
  Schedule,
  ServiceMode,
  type ServiceSpec,
} from '#proto'
import { ControlLab, spec } from './lab.js'

const KIND = ObjectKind.KIND_SERVICE
const job = ServiceMode.create({ replicatedJob: ReplicatedJobMode.create({ totalCompletions: 1 }) })
const host = HostOptions.create({ privileged: true, shmBytes: 1 << 26 })
const schedule = Schedule.create({ cron: '0 3 * * *', timeZone: 'Europe/Berlin' })

test('an update that does not know a schedule or options of the host leaves them, an empty one takes them away', async (t) => {
  const lab = await ControlLab.create()
  const { id } = await lab.service(spec({ mode: job, schedule }, { host }))
  const stored = (): ServiceSpec => lab.store.view().get('service', id)!.spec!
  await lab.update(KIND, id, { service: spec({ mode: job }, { image: 'other' }) })
  t.is(stored().task!.container!.image, 'other')
  t.deepEqual(stored().task!.container!.host, host)
  t.deepEqual(stored().schedule, schedule)
  await lab.update(KIND, id, {
    service: spec({ mode: job, schedule: Schedule.create() }, { host: HostOptions.create() }),
  })
  t.is(stored().task!.container!.host, null)
  t.is(stored().schedule, null)
})

const hostWith = (fields: Partial<HostOptions>): ServiceSpec => spec({}, { host: HostOptions.create(fields) })
const at = (fields: Partial<Schedule>): ServiceSpec => spec({ mode: job, schedule: Schedule.create(fields) })
const REFUSED: readonly [ServiceSpec, RegExp][] = [
  [hostWith({ pidMode: 'container:db' }), /^invalid PID mode: container:db: tasks cannot join another container/],
  [hostWith({ pidMode: 'mine' }), /^invalid PID mode: mine; use host or private$/],
  [hostWith({ ipcMode: 'mine' }), /^invalid IPC mode: mine; use host, private, shareable, none$/],
  [hostWith({ shmBytes: -1 }), /^SHM size can not be less than 0$/],
  [hostWith({ devices: [DeviceMapping.create({ pathOnHost: 'kvm' })] }), /^invalid device "kvm": give its path/],
  [
    hostWith({ devices: [DeviceMapping.create({ pathOnHost: '/dev/kvm', permissions: 'x' })] }),
    /^invalid device mode: x; use r, w and m$/,
  ],
  [hostWith({ securityOptions: ['seccomp'] }), /^invalid --security-opt 2: "seccomp"$/],
  [spec({ schedule }), /^a schedule is for jobs/],
  [at({ cron: '0 0 30 2 *' }), /^schedule "0 0 30 2 \*" is never due: there is no such day$/],
  [at({ cron: '0 3 * *' }), /^schedule "0 3 \* \*": give minute, hour, day of month, month and day of week/],
  [at({ cron: '* * * * * *' }), /give minute, hour/],
  [at({ cron: '61 * * * *' }), /^schedule "61 \* \* \* \*": Invalid value for minute: 61$/],
  [at({ cron: '@reboot' }), /^schedule "@reboot": /],
  [at({ cron: '2030-01-01T00:00:00' }), /give minute, hour/],
  [at({ cron: '@daily', timeZone: 'Mars/Phobos' }), /^time zone "Mars\/Phobos" is not known/],
  [at({ cron: '@daily', catchUp: -1 }), /cannot be negative$/],
]

test('what no node could do, and schedules that never come, are refused with their remedy', async (t) => {
  const lab = await ControlLab.create()
  for (const [refused, message] of REFUSED) await t.throwsAsync(lab.service(refused), { message })
})
