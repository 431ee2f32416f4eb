export { withApiSocket } from './api-socket.js'
export { baseServices, contextService, withBaseServices } from './base-services.js'
export { configHash, HASH_VERSIONS, hasVersionedHash } from './config-hash.js'
export { checkForContainers } from './consistency.js'
export { type ContainerRequest, containerBody } from './container.js'
export { type InjectedFile, injectedFiles } from './container-mounts.js'
export { type FoundProject, findProject, isTrue, OVERRIDE_FILES, type ProjectRequest } from './discover.js'
export { readDocuments, withoutComments } from './document.js'
export { envFileText, parseEnvFile } from './dotenv.js'
export { mountedImages } from './image-mounts.js'
export { substitute, variables } from './interpolation.js'
export { COMPOSE_VERSION, LABEL } from './labels.js'
export type { Files } from './loader.js'
export type { Network, Service, Volume } from './model.js'
export { hashVersion, imageOf, inOrder, planUp, scaleOf } from './plan.js'
export { hookImages, preStartRuns } from './pre-start.js'
export {
  loadProject,
  loadProjectName,
  type Project,
  type ProjectOptions,
  projectName,
  withoutUnused,
} from './project.js'
export type { ContainerRef, Containers } from './references.js'
export { projectJson, projectYaml } from './render.js'
export { selectServices, withDependents, withEnabled } from './select.js'
export type { FileReference, Mount, Port } from './service-fields.js'
export {
  type Container,
  containerName,
  type Existing,
  isOneOff,
  type Plan,
  type PlanOptions,
  type Recreate,
  type Step,
  stepText,
} from './steps.js'
export { type StoredEnv, withStoredFile, withStoredMounts, withStoredVariables } from './stored-env.js'
export { DocumentPath, isMapping, type Mapping, shown, type Tree } from './tree.js'
