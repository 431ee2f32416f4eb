import type { FastifyInstance } from 'fastify'
import { RestoreFromPointRequest } from '#proto'
import { invalid } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import type { ApiModules } from '../contract.js'
import { releaseChoiceFrom } from '../convert/release-choice.js'
import { bool, type Query, text } from '../query.js'

type P = { Params: { name: string; id: string } }

/** The restore points of volumes (docs/api.md, "API extensions"). */
export function registerRestorePoints(app: FastifyInstance, m: ApiModules): void {
  const features = () => m.cluster.features()

  app.get<P>('/shoal/volumes/:name/restore-points', ({ params }) => features().volumes.points(params.name))

  app.get<P>('/shoal/volumes/:name/restores/:id', ({ params }) => features().volumes.pointRestoreStatus(params))

  app.post('/shoal/restore-points/restore', (request) => {
    const q = request.query as Query
    return features().volumes.restoreFromPoint(
      RestoreFromPointRequest.create({
        name: text(q, 'volume'),
        point: text(q, 'point'),
        destination: text(q, 'as'),
        mayReplace: bool(q, 'replace'),
        nodeId: text(q, 'node'),
        dryRun: bool(q, 'dryRun'),
        isRetiredCopy: bool(q, 'retired'),
        choice: releaseChoiceFrom(request),
      }),
    )
  })

  app.get<P>('/shoal/stacks/:name/restore-point', ({ params, query }) => {
    const revision = text(query as Query, 'revision')
    if (!/^([1-9]\d{0,14})?$/.test(revision))
      throw invalid('badRevision', `invalid revision "${printable(revision, 40)}": give its number`)
    return features().stacks.dataRollback(params.name, Number(revision))
  })
}
