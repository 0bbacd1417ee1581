class ApplicationJob
  include Sidekiq::Worker

  def perform(*arguments)
    ActiveRecord::Base.connection_pool.with_connection { run(*arguments) }
  end
end

class ConfirmOrderJob < ApplicationJob
  sidekiq_options queue: "mailers"

  def run(order_id)
    order = Order.find(order_id)
    Email.deliver(to: order.user.email, subject: "Your order #{order.id}")
    order.update!(status: "confirmed")
  end
end

class UpdateRatingJob < ApplicationJob
  def run(book_id)
    book = Book.find(book_id)
    book.update!(rating: book.reviews.average(:stars).to_f.round(1))
  end
end
