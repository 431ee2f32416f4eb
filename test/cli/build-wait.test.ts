import test from 'ava'
import { StatusResponse, VertexRecord, VertexStatusRecord } from '#proto/buildkit'
import { PlainProgress } from '../../src/cli/build/plain-progress.js'
import { BuildSteps } from '../../src/cli/build/steps.js'

test('plain progress says what a step waits for while it is still waiting', (t) => {
  const started = { seconds: 1, nanos: 0 }
  const part = StatusResponse.create({
    vertexes: [VertexRecord.create({ digest: 'a', name: 'RUN make', started })],
    statuses: ['resolve base', 'waiting for other commands'].map((id) =>
      VertexStatusRecord.create({ id, vertex: 'a', started }),
    ),
  })
  const steps = new BuildSteps()
  let text = ''
  const progress = new PlainProgress(steps, (line) => {
    text += line
  })
  steps.apply(part)
  progress.show(part)
  t.is(text, '#1 RUN make\n#1 waiting for other commands\n')
})
