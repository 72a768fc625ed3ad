# frozen_string_literal: true

# Last changed in Oncegate 1.3.0.

# Receipts for Rails, on PostgreSQL. The table and the writes must be in the primary database.
# Copy this file to config/initializers, and add `include Receipts` to ApplicationController.
module Receipts
  # Each service needs its own table. With a shared table, one service can return the receipt of another.
  mattr_accessor :table, default: "receipts", instance_accessor: false
  # PostgreSQL ends a transaction with a receipt if it receives no statement for this time, so that a frozen process
  # cannot block the retries.
  mattr_accessor :idle_seconds, default: 60, instance_accessor: false

  class Error < StandardError; end

  # The methods that `include Receipts` adds.
  module Controller
    # Runs the block and saves its value in the current transaction, or returns what an earlier attempt committed.
    #
    #   payment = Payment.transaction { once { Payment.create!(payment_params).slice(:id) } }
    #   render json: payment, status: :created
    #
    # All code outside the block runs again in a retry, including each `before_action`, so put every write and every
    # check of stored data inside it. The value always passes through `to_json`, and its hashes accept symbol and string
    # keys. If the block raises an exception, its writes and commit callbacks are discarded. The block must not render,
    # call `once`, or end with `return`, `break` or `throw`. This method never begins or ends a transaction, and
    # database errors propagate unchanged.
    #
    # If an operation has several transactions, give each call except the last a `step` name.
    private def once(step: nil)
      attempt = request.env["receipts.attempt"]
      attempt ||= Attempt.new(request.env) if Rails.env.test? # A controller test runs without any middleware.
      raise Error, "once() requires Receipts::Middleware, so receipts.rb must be in config/initializers" unless attempt

      ActiveRecord::Base.connection_pool.with_connection do |connection|
        attempt.once(self, Store.new(connection), step.presence) { yield }
      end
    end
  end

  # Ruby calls this method for `include Receipts`. If it included Receipts itself, our constants would hide those of the
  # application, such as a model named Store.
  def self.append_features(base) = base.include(Controller)

  # Creates the table, and fails if it exists. Call this method from a migration, as `Receipts.create_table(self)`.
  def self.create_table(migration)
    migration.create_table table, id: { type: :string, limit: 128 } do |columns|
      columns.integer :status, limit: 2
      columns.text :headers
      columns.binary :body
      columns.datetime :created_at, null: false, index: true
    end
  end

  # Deletes the receipts of the operations that finished more than `age` ago, such as `30.days`. These operations can
  # then execute again. The steps of an unfinished operation are kept.
  def self.prune(age)
    ActiveRecord::Base.connection_pool.with_connection do |connection|
      store = Store.new(connection)
      # This query fails if the application uses the name of the table for other data.
      store.execute("SELECT id, status, headers, body, created_at FROM #{table} WHERE 1 = 0")
      store.execute(<<~SQL, age.ago)
        DELETE FROM #{table} WHERE created_at < $1
          AND substr(id, 1, 32) IN (SELECT id FROM #{table} WHERE created_at < $1)
      SQL
    end
  end

  # Sets Idempotency-Receipt, or replaces the response with a 500 if the commit of a receipt is not confirmed.
  class Middleware
    def initialize(app)
      @app = app
    end

    def call(env)
      attempt = env["receipts.attempt"] = Attempt.new(env)
      status, headers, body = response = @app.call(env)
      state = attempt.state
      return response if state.nil? || status >= 500

      if state == "unconfirmed"
        Rails.logger.error("replacing the status #{status} with 500, " \
                           "because the commit of the receipt is not confirmed")
        body.close if body.respond_to?(:close) # This returns the database connection to the pool.
        return [500, { "content-length" => "0" }, []]
      end
      return response unless attempt.operation

      # With "committed", Oncegate would replay even a 429 from another service.
      state = "after-commit" if state == "committed" && status >= 400 && !attempt.has_steps
      [status, headers.merge("idempotency-receipt" => state), body]
    end
  end

  # The receipts of one request. `state` is nil, "unconfirmed", or a value of Idempotency-Receipt.
  class Attempt
    attr_reader :operation, :has_steps

    def initialize(env)
      @operation = env["HTTP_IDEMPOTENCY_OPERATION"].presence
      @used_ids = []
      @running = Mutex.new
    end

    def state = @has_overlap ? "unconfirmed" : @state

    def once(controller, store, step)
      id = operation && [operation, *step].join(":")
      @state = "unconfirmed"
      @has_steps = true if step
      unless (locked = @running.try_lock)
        @has_overlap = true
        raise Error, "the calls of once() in one request must not overlap"
      end
      raise Error, "once() requires a transaction" unless store.in_transaction?
      raise Error, "once() must precede the response" if controller.performed?
      raise Error, "a step name must match [a-z0-9_-]{1,64}" if step && !step.match?(/\A[a-z0-9_-]{1,64}\z/)

      store.connection.clear_query_cache # Another attempt can commit changes to rows that this request has read.
      # Without an earlier statement in the transaction, Rails 7.1 and later would omit the savepoint.
      transaction_id = store.execute("SELECT txid_current()")
      found = json = nil
      value = store.savepoint do
        if (found = id && !store.insert(id))
          # A retry loop does not reach this check, because its rollback has removed the row.
          raise Error, "this request has already used the receipt #{id}" if @used_ids.include?(id)

          json = store.read(id) or raise Error, "once() did not save the receipt #{id}"
        else
          finished = id && step && store.exists?(operation)
          raise Error, "the operation #{operation} has finished without the step #{step}" if finished

          json = run_block { yield }.to_json
          raise Error, "the block of once() must not render, because a retry skips it" if controller.performed?
        end
        JSON.parse(json)
      end
      if found
        @state = "committed" unless step
      else
        store.write(id, json) if id
        store.after_commit(transaction_id, id, json) { @state = "committed" } unless step
      end
      @used_ids << id
      { value: value }.with_indifferent_access[:value]
    ensure
      @running.unlock if locked
    end

    private

    def run_block
      value = yield
      completed = true
      value
    rescue Exception => error
      @state = "not-saved" unless has_steps
      raise
    ensure
      # Without this exception, Rails would commit the writes of the block without a value.
      unless completed || error || Thread.current.status == "aborting"
        raise Error, "the block of once() must end with a value, next or raise instead of return, break or throw"
      end
    end
  end

  # Runs all statements of one call on the same connection, even if Rails replaces that connection after an error.
  Store = Struct.new(:connection) do
    delegate :table, :idle_seconds, to: "Receipts"

    # The transaction around a test is not joinable, so a test also detects a missing transaction.
    def in_transaction? = connection.current_transaction.joinable?

    # Runs a statement without the query cache, and returns its first value or nil.
    def execute(statement, *values) = connection.exec_query(statement, "Receipts", values).rows.dig(0, 0)

    def exists?(id) = execute("SELECT true FROM #{table} WHERE id = $1", id)
    def read(id) = execute("SELECT convert_from(body, 'UTF8') FROM #{table} WHERE id = $1 AND status IS NULL", id)

    # Runs the block in a savepoint, whose release fails if the transaction has failed or ended. Every exception of the
    # block propagates. Rails itself would ignore ActiveRecord::Rollback, and can close the connection after a deadlock.
    def savepoint
      error = nil
      connection.transaction(requires_new: true) do
        yield
      rescue Exception => error
        raise ActiveRecord::Rollback
      end
    ensure
      raise error, cause: error.cause if error
    end

    # Returns nil if the receipt exists. Raises an error after waiting one second for an overlapping attempt.
    def insert(id)
      # The application keeps an idle timeout that is shorter.
      previous = execute(<<~SQL, "#{idle_seconds}s")
        SELECT current_setting('lock_timeout'),
          CASE WHEN current_setting(name)::interval NOT BETWEEN '1ms' AND value::interval
            THEN set_config(name, value, true) END
        FROM (VALUES ('idle_in_transaction_session_timeout', $1)) AS idle (name, value)
      SQL
      execute("SET LOCAL lock_timeout = '1s'")
      inserted = execute("INSERT INTO #{table} (id, created_at) VALUES ($1, CURRENT_TIMESTAMP) " \
                         "ON CONFLICT DO NOTHING RETURNING true", id)
      execute("SELECT set_config('lock_timeout', $1, true)", previous)
      inserted
    end

    # An UPDATE can scan a small table, and would then conflict with unrelated SERIALIZABLE transactions.
    def write(id, json)
      execute("INSERT INTO #{table} (id, body, created_at) VALUES ($1, convert_to($2, 'UTF8'), CURRENT_TIMESTAMP) " \
              "ON CONFLICT (id) DO UPDATE SET body = excluded.body", id, json)
    end

    # Runs the block when the current transaction and all transactions around it have committed with the receipt.
    def after_commit(transaction_id, id, json)
      callback = proc { yield if committed?(transaction_id, id, json) }
      if ActiveRecord::Base.respond_to?(:current_transaction)
        ActiveRecord::Base.current_transaction.after_commit(&callback)
      else
        connection.add_transaction_record(CommitListener.new(callback))
      end
    end

    # Rails also runs its callbacks if PostgreSQL has turned the COMMIT of a failed transaction into a rollback.
    def committed?(transaction_id, id, json)
      return false if id && read(id) != json # A ROLLBACK TO in SQL has undone the receipt.

      status = execute("SELECT txid_status($1)", transaction_id)
      status == "committed" || (status == "in progress" && Rails.env.test?) # A transactional test never commits.
    rescue ActiveRecord::ActiveRecordError
      false # An exception would skip the callbacks of the application.
    end
  end

  # Before Rails 7.2, only an object with these methods of a record can observe a commit.
  CommitListener = Struct.new(:callback) do
    def committed!(should_run_callbacks: true) = should_run_callbacks && callback.call
    def trigger_transactional_callbacks? = true
    def before_committed! = nil
    def rolledback!(**) = nil
  end
end

# The first middleware receives the final response, with the cookies and after all error handlers.
Rails.application.config.middleware.unshift Receipts::Middleware
