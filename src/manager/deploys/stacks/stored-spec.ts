export { haveSameDefinitions, isRevised, storedSpec } from '../../objects/stored-spec.js'
