// Validates an OpenAPI 3.1 document and values against its schemas, and prints the errors as JSON. The input is
// {document, values: [{pointer, value}]} on standard input. The output is {document: errors, values: [errors]}.
import {readFileSync} from 'node:fs';
import {Validator} from '@seriousme/openapi-schema-validator';
import addFormats from 'ajv-formats';
import Ajv from 'ajv/dist/2020.js';

const {document, values} = JSON.parse(readFileSync(0, 'utf8'));
const {errors} = await new Validator().validate(structuredClone(document));

// The document lets later versions add members. Here, a member that it does not declare is an error.
const closed = JSON.parse(JSON.stringify(document), (name, value) =>
  value?.properties ? {additionalProperties: false, ...value} : value);
const ajv = addFormats(new Ajv({allErrors: true, allowUnionTypes: true}));
ajv.addVocabulary(Object.keys(document)).addSchema(closed, 'api');

console.log(JSON.stringify({
  document: errors ?? [],
  values: values.map(({pointer, value}) => {
    const validate = ajv.getSchema(`api#${pointer}`);
    if (validate(value)) return [];
    return validate.errors.map(error => `${error.instancePath} ${error.message} ${JSON.stringify(error.params)}`);
  }),
}));
