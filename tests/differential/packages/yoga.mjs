// GraphQL Yoga on every path, and the graphql-sse client.
import http from 'node:http';
import { GraphQLError } from 'graphql';
import { createClient } from 'graphql-sse';
import { createSchema, createYoga, Repeater } from 'graphql-yoga';

const stream = (subscribe) => ({ subscribe, resolve: (value) => value });
const schema = createSchema({
  typeDefs: `type Query { name: String } type Mutation { pay(amount: Int): Int }
             type Subscription { pages: String, endless: Int, failing: Int }`,
  resolvers: {
    Query: { name: () => 'shop' },
    Mutation: { pay: (_, { amount }) => amount },
    Subscription: {
      pages: stream(async function* () { for (const letter of 'abc') yield letter.repeat(30_000); }),
      endless: stream(() => new Repeater((push, stop) => push(1).then(() => stop))),
      failing: stream(async function* () { yield 1; throw new GraphQLError('overloaded'); }),
    },
  },
});

export const server = () => http.createServer(createYoga({ schema, graphqlEndpoint: '*', logging: false }));

export async function client(url) {
  const graphql = createClient({ url: `${url}/graphql`, retryAttempts: 0 });
  const results = [];
  const queries = ['{ name }', 'mutation { pay(amount: 5) }', 'subscription { pages }', 'subscription { failing }'];
  for (const query of queries) {
    for await (const result of graphql.iterate({ query })) results.push(result);
  }
  return results;
}
