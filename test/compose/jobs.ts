// Services that end well, and others that wait for that.
import type { ExecutionContext } from 'ava'
import type { Turns } from './shared-host.js'

export async function jobs(t: ExecutionContext, h: Turns): Promise<void> {
  h.write(
    'compose.yaml',
    `services:
  job: {image: busybox, command: sh -c "sleep 0.3; touch /shared/done; echo one", volumes: ["shared:/shared"]}
  next:
    image: busybox
    command: sh -c "test -e /shared/done && echo two"
    volumes: ["shared:/shared"]
    depends_on: {job: {condition: service_completed_successfully}}
volumes: {shared: }
`,
  )
  const up = await h.run('shoal', ['up'])
  t.is(up.status, 0, up.err)
  t.regex(up.out, /^job-1 {3}\| one$/m)
  t.regex(up.out, /^next-1 {2}\| two$/m)
  await h.does(t, 'shoal', 'down -v')
  t.is(await h.does(t, 'shoal', 'run --rm -T next'), 'two', 'a command of run waits for the job too')
  await h.does(t, 'shoal', 'down -v')

  // --wait takes a job that others wait for as it should be when it has ended well.
  h.write(
    'compose.yaml',
    `services:
  job: {image: busybox, command: "true"}
  stays: {image: busybox, init: true, command: sleep 1000, depends_on: {job: {condition: service_completed_successfully}}}
`,
  )
  for (const client of h.clients) {
    await h.does(t, client, 'up --wait')
    await h.does(t, client, 'down')
  }
}
