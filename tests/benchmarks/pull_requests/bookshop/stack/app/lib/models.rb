class User < ActiveRecord::Base
  has_many :orders

  def self.digest(password, salt)
    OpenSSL::KDF.pbkdf2_hmac(password, salt: salt, iterations: 1000, length: 32, hash: "sha256").unpack1("H*")
  end

  def authenticate(password)
    OpenSSL.secure_compare(password_digest, User.digest(password, email))
  end
end

class Book < ActiveRecord::Base
  has_many :reviews

  scope :search, ->(word) { where("title ILIKE ?", "%#{sanitize_sql_like(word)}%") }

  def summary
    { id: id, title: title, author: author, price_cents: price_cents, rating: rating }
  end
end

class Review < ActiveRecord::Base
  belongs_to :book
  belongs_to :user

  validates :stars, inclusion: { in: 1..5 }
end

class Order < ActiveRecord::Base
  belongs_to :user
  has_many :line_items

  validates :address, presence: true

  def summary
    { id: id, status: status, total_cents: total_cents, items: line_items.map(&:summary) }
  end
end

class LineItem < ActiveRecord::Base
  belongs_to :order
  belongs_to :book

  def summary
    { title: book.title, quantity: quantity, price_cents: price_cents }
  end
end

class Email < ActiveRecord::Base
  def self.deliver(to:, subject:)
    sleep 0.3 # the mail server
    create!(recipient: to, subject: subject)
  end
end
